/// <reference types="node" />

/**
 * Distributed locks with fencing tokens, fair waiting and automatic renewal, on Redis, Valkey, PostgreSQL, MySQL, etcd or ZooKeeper. All
 * durations are milliseconds.
 * @module quorlock
 */

/** Options of a {@link Client}. All durations are milliseconds. */
export interface ClientOptions {
  /** The default {@link TryLockOptions.ttl} of this client's locks. Default: 30000. */
  ttl?: number | null | undefined
  /** The default {@link LockOptions.wait} of this client's locks. Default: no timeout. */
  wait?: number | null | undefined
  /** The default {@link TryLockOptions.label} of this client's locks. Default: none. */
  label?: string | null | undefined
  /**
   * A hard timeout for one request to one server, including connecting. Default: 1000 with one URL and 50 on a quorum.
   * On Redis, the default is extended for distant or slow servers.
   */
  serverTimeout?: number | null | undefined
  /** The fraction of the TTL reserved for clock drift. Another 2 ms is always reserved. Default: 0.01. */
  drift?: number | null | undefined
  /** The prefix of every key, without braces. Default: `lock:`. */
  prefix?: string | null | undefined
  /** Whether to use a lock's name as its Redis key, to share locks with other libraries. Default: false. */
  exactKeys?: boolean | null | undefined
  /** How long a waiter has to claim a lock that is handed to it. Default: 1000. */
  claimWindow?: number | null | undefined
  /**
   * How long the restart guard lasts. On a quorum, a lease is lost if no majority confirms it for this long, whatever its TTL.
   * Elsewhere, longer TTLs are rejected if you set it. Default: 60000.
   */
  maxTtl?: number | null | undefined
  /**
   * If true, a restarted server does not vote until any lock that it forgot has expired. If false, it votes immediately. By
   * default, a quorum is guarded against a minority restarting, and a single server is not guarded. False also accepts
   * servers that evict held locks, finished jobs or counters, and ignores flushes.
   */
  restartGuard?: boolean | null | undefined
  /**
   * How many replicas must confirm a grant or an update. Not available on a quorum. 0 waits for none.
   * Default: those that the primary has, without one that is lost.
   */
  confirmReplicas?: number | null | undefined
  /**
   * How long a fencing token is retained beyond the TTL, and therefore how far a server's clock may be set back. From `maxTtl` to
   * 24 h. Only Redis uses it. Default: 1 h, or `maxTtl` if that is longer.
   */
  keepFence?: number | null | undefined
  /** The CA or server certificates to trust for TLS, as a path, or PEM content in a string or Buffer. Default: the system's CAs. */
  caFile?: string | Uint8Array | null | undefined
  /** The client certificate, as a path, or PEM content in a string or Buffer. It may include the key. */
  clientCert?: string | Uint8Array | null | undefined
  /** The client certificate's private key, as a path, or PEM content in a string or Buffer. */
  clientKey?: string | Uint8Array | null | undefined
  /**
   * Whether to verify the server's TLS certificate. False lets anybody on the network path impersonate the server, and logs a
   * warning. By default, certificates are verified, except on PostgreSQL and MySQL. There, set this to true or use
   * `sslmode=require`. A URL with `ssl_cert_reqs=none` also turns the default off. True is invalid with `sslmode=disable`.
   */
  tlsVerify?: boolean | null | undefined
  /** The user to log in as. It needs no escaping, and overrides the URL's. */
  username?: string | null | undefined
  /** The password. It needs no escaping, and overrides the URL's. */
  password?: string | null | undefined
  /** The path of a file that contains the password, such as a mounted secret. It is read again for new connections. */
  passwordFile?: string | null | undefined
  /**
   * A function that returns the current password or token. It is called for new connections, after a rejected login, and once a
   * minute on Redis. Set only one of `password`, `passwordFile` and `credentials`.
   */
  credentials?: (() => Credentials | PromiseLike<Credentials>) | null | undefined
}

/** What {@link ClientOptions.credentials} returns: a password, or a password with its user. */
export type Credentials = string | { username?: string | undefined; password: string }

/** Options of a non-blocking acquire. All durations are milliseconds. */
export interface TryLockOptions {
  /**
   * How long the backend keeps the lock if it is not renewed. At least 100 ms, or twice `serverTimeout` if you set it.
   * It is rounded down to whole milliseconds. Default: the client's setting, else 30000.
   */
  ttl?: number | null | undefined
  /** Whether to renew the lease on a background thread, every third of its TTL. Default: true. */
  renew?: boolean | null | undefined
  /** This long after the grant, the lease is lost and the lock becomes free for others. Default: no limit. */
  maxHold?: number | null | undefined
  /** A description of the holder, at most 256 bytes. It appears in `inspect`, errors and logs. Default: the client's setting. */
  label?: string | null | undefined
  /** Cancels the acquire and leaves nothing locked. It has no effect on a lease that was already returned. */
  signal?: AbortSignal | null | undefined
  /**
   * A lease that the calling work holds. If it holds this lock, the call enters immediately with the same fencing token, and the
   * last lease to end releases the lock. Otherwise it is an ordinary acquire, which a closing client still admits.
   *
   * Calls that pass the same lease do not exclude each other, so await them one at a time, not with `Promise.all`. A lost lease
   * rejects with QUORLOCK_LOST, and a released one with QUORLOCK_INVALID.
   */
  within?: Lease | null | undefined
}

/** Options of an acquire that waits. */
export interface LockOptions extends TryLockOptions {
  /**
   * Timeout for the whole call. 0 makes one attempt, and Infinity waits indefinitely. Default: the client's setting, else
   * Infinity.
   *
   * Do not use `Promise.race` as a timeout. The acquire would continue, and hold the lock with nobody to release it.
   */
  wait?: number | null | undefined
}

/** Options of {@link Client.withLock}. */
export interface WithLockOptions extends LockOptions {}

/** The function of {@link Client.getOrRun} that creates and stores the value. `T` is what `read` returns. */
export type Make<T> = (lease: Lease) => NoInfer<NonNullable<T>> | PromiseLike<NoInfer<NonNullable<T>>>

/** Options of a call that waits. */
export interface WaitOptions {
  /** Cancels the wait and leaves nothing locked. */
  signal?: AbortSignal | null | undefined
}

/** Options of a call that starts a campaign or a job. */
export interface BeginOptions extends WaitOptions {
  /** A lease on another name that the calling work holds, so that a closing client still admits this call. */
  within?: Lease | null | undefined
}

/** Options of {@link Client.close}. */
export interface CloseOptions {
  /** How long to wait for holders to release their leases, in milliseconds. Default: 0. */
  drain?: number | undefined
}

/** One server's response to {@link Client.ping}. */
export interface ServerState {
  /** The server's `host:port` or socket path, without credentials. */
  address: string
  /** Whether the server replied. */
  up: boolean
  /** The round-trip time in milliseconds, if the server replied. */
  roundTrip?: number
  /** The error, if the server did not reply. */
  cause?: string
  /** The server's role, if it reports one. A replica cannot grant locks. */
  role?: 'primary' | 'replica' | 'loading'
  /** Milliseconds left in the restart guard, during which a restarted server's vote is restricted. */
  guarded?: number
  /** What the client has noticed about the server that can give a lock two holders, such as a missing permission for `INFO`. */
  warnings?: string[]
}

/**
 * A client for one deployment, or for a quorum of independent Redis servers.
 *
 * Create one per process. It reconnects automatically. Only a pending call keeps the process alive; the client and its leases do
 * not.
 */
export class Client implements AsyncDisposable {
  /**
   * Creates a client, which connects on first use.
   * @param urls The backend's URL, or several Redis URLs for a quorum (Redlock).
   * @throws {QuorlockError} QUORLOCK_INVALID if a URL or option is invalid.
   */
  constructor(urls: string | URL | readonly (string | URL)[], options?: ClientOptions)

  /**
   * Creates a client with the connection settings of an ioredis or node-redis client: its address, database, credentials and TLS options.
   *
   * The new client opens its own connections, so you can close either one first.
   *
   * With `password`, `passwordFile` or `credentials`, the client's `username` is still copied. TLS must be on for both sentinels and servers, or for
   * neither.
   * @param redis A plain, cluster or sentinel client, or several plain clients for a quorum.
   * @param options They take precedence over the copied settings. If `redis` has a `keyPrefix`, you must set `prefix`.
   * With `exactKeys`, pass `redis.duplicate({ keyPrefix: '' })` instead, and add the prefix to each name.
   * @throws {QuorlockError} QUORLOCK_INVALID if `redis` is a mock, or has a setting that quorlock cannot apply. The message names it.
   */
  static fromRedis(redis: object | readonly object[], options?: ClientOptions): Client

  /**
   * Acquires a lock, waiting until it is free. Waiters are served in FIFO order.
   *
   * If `signal` aborts, the call rejects with an AbortError whose `cause` is the signal's reason, and leaves nothing locked.
   * @param name The lock's name, 1 to 1024 bytes.
   * @returns The lease, which you must release.
   * @throws {QuorlockError} QUORLOCK_BUSY if the lock is still held when `wait` expires.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE if the server, or a majority of the quorum, is unavailable.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the server rejects the credentials, permissions or key type.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid, or QUORLOCK_CLOSED if the client is closed.
   */
  acquire(name: string, options?: LockOptions): Promise<Lease>

  /**
   * Acquires a lock without waiting.
   * @returns The lease, which you must release, or null if the lock is held.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  tryAcquire(name: string, options?: TryLockOptions): Promise<Lease | null>

  /**
   * Acquires a lock, runs `body`, and releases the lock.
   *
   * The call always waits for `body`, so use `lease.signal` to stop the work if the lease is lost. An error thrown by `body`
   * propagates, with the loss as its `cause` if it has none.
   *
   * A body that acquires its own lock waits for itself and causes a warning, unless it passes its lease as
   * {@link TryLockOptions.within}. The options can come before or after `body`.
   * @returns The result of `body`.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease was lost before `body` ended. The error's `result` is the result of
   * `body`.
   * @throws {QuorlockError} QUORLOCK_INVALID if `body` returns a generator, iterator helper, stream or observable, which would run
   * after the release. Finish it in `body`, or return it inside an object.
   * @throws {QuorlockError} QUORLOCK_BUSY if `wait` expires, and the other errors of {@link Client.acquire}.
   */
  withLock<T>(name: string, body: (lease: Lease) => T | PromiseLike<T>, options?: WithLockOptions): Promise<T>
  withLock<T>(name: string, options: WithLockOptions | undefined, body: (lease: Lease) => T | PromiseLike<T>): Promise<T>

  /**
   * Returns what `read` finds. Otherwise one caller of all processes runs `make`, which stores what `read` looks for, and returns it.
   *
   * This is single-flight, or request coalescing, for a token refresh, a cache fill or an idempotency key. A hit does not contact the
   * servers. After a miss, one caller of each client acquires the lock `name`, reads again, and only then runs `make`. When its lease
   * ends, that client's other callers read together, and one that still misses goes next. No caller gets a value from another's function.
   *
   * `signal` and `wait` end only this caller's wait. If `make` rejects with an AbortError, or after `signal` has aborted, the others do
   * not fail, and the next one runs its `make`.
   * @param read Returns the value, or null or undefined. It may be called several times, and must see the latest commit: no replica, and no
   * transaction that began before this call.
   * @param make Runs as the body of {@link Client.withLock} does, and must commit before it returns. After a crash that precedes its
   * commit, it runs again.
   * @throws {SharedFailureError} if this caller has waited for another's `make`, which failed, and `read` still finds nothing.
   * @throws {QuorlockError} QUORLOCK_INVALID, before `read` is called, if an argument is invalid, and the other errors of
   * {@link Client.withLock}.
   */
  getOrRun<T>(name: string, read: () => T | PromiseLike<T>, make: Make<T>): Promise<NonNullable<T>>
  getOrRun<T>(name: string, options: LockOptions | undefined, read: () => T | PromiseLike<T>, make: Make<T>): Promise<NonNullable<T>>

  /**
   * Acquires all the named locks or none. Callers that list the names in different orders cannot deadlock.
   *
   * The locks share one lease and one fencing token. The lease is lost if any of them is lost; release it then too, to free the
   * rest.
   * @param names Up to 1000 distinct lock names.
   * @throws {QuorlockError} QUORLOCK_BUSY if `wait` expires, and the other errors of {@link Client.acquire}.
   */
  acquireAll(names: readonly string[], options?: LockOptions): Promise<Lease>

  /**
   * Acquires all the named locks or none, like {@link Client.acquireAll}, but without waiting.
   * @returns The lease, or null if any of the locks is held.
   */
  tryAcquireAll(names: readonly string[], options?: TryLockOptions): Promise<Lease | null>

  /** Acquires all the named locks, runs `body`, and releases them. It otherwise behaves like {@link Client.withLock}. */
  withLockAll<T>(names: readonly string[], body: (lease: Lease) => T | PromiseLike<T>, options?: WithLockOptions): Promise<T>
  withLockAll<T>(
    names: readonly string[],
    options: WithLockOptions | undefined,
    body: (lease: Lease) => T | PromiseLike<T>,
  ): Promise<T>

  /**
   * Creates a semaphore, which limits the number of concurrent holders. This makes no network call.
   * @param permits The total number of permits. Each caller is admitted according to the number that it passes.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid, or the client is for a quorum, which cannot enforce a
   * count.
   */
  semaphore(name: string, permits: number, options?: SemaphoreOptions): Semaphore

  /**
   * Creates a read-write lock, which is independent of the plain lock with the same name. This makes no network call.
   * @throws {QuorlockError} QUORLOCK_INVALID if the name is invalid.
   */
  rwLock(name: string): RwLock

  /**
   * Creates a leader election. This makes no network call.
   *
   * The leader holds the lock with the same name, so {@link Client.inspect} shows the leader and {@link Client.breakLock} deposes
   * it.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid.
   */
  election(name: string, options?: ElectionOptions): Election

  /**
   * Runs `body` once across all workers, and returns its result to every caller. `signal` cancels the wait for another worker.
   * The result and errors are those of {@link RunOnce.run}.
   */
  runOnce<T>(name: string, options: JsonRunOnceOptions & BeginOptions, body: JobBody<T>): Promise<JobResult<T, 'json'> | null>
  runOnce<T>(name: string, options: RunOnceOptions & BeginOptions, body: JobBody<T>): Promise<JobResult<T> | null>
  runOnce<T>(name: string, body: JobBody<T>, options: JsonRunOnceOptions & BeginOptions): Promise<JobResult<T, 'json'> | null>
  runOnce<T>(name: string, body: JobBody<T>, options: RunOnceOptions & BeginOptions): Promise<JobResult<T> | null>

  /**
   * Creates a handle to a job, for running it, reading its result or clearing it. This makes no network call.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid.
   */
  runOnce(name: string, options: JsonRunOnceOptions): RunOnce<'json'>
  runOnce(name: string, options: RunOnceOptions): RunOnce

  /**
   * Creates a job that every machine's scheduler fires, and that runs once per tick. This makes no network call and starts no
   * timer: call {@link ScheduledJob.run} from your scheduler.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid, both `every` and `cron` are set, or `tz` is set without
   * `cron`.
   */
  scheduled(name: string, options?: ScheduledJobOptions): ScheduledJob

  /**
   * Returns the last success and the last attempt of a scheduled job. The record expires 400 days after the last run.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  jobRecord(name: string): Promise<JobRecord>

  /**
   * Reads the records of up to 1000 scheduled jobs, and formats them as gauges in the Prometheus text format.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  jobMetrics(names: string | readonly string[]): Promise<string>

  /**
   * Checks every server.
   * @param timeout How long to wait for replies, in milliseconds. Default: 1000.
   * @returns One state per server. An unreachable server is reported in its state and causes no error.
   * @throws {QuorlockError} QUORLOCK_CLOSED if the client is closed.
   */
  ping(timeout?: number): Promise<ServerState[]>

  /**
   * Returns a lock's holder, remaining time and number of waiters, without changing it.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  inspect(name: string): Promise<LockInfo>

  /**
   * Returns the holders and waiters of the lock, semaphore and read-write lock with this name.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  status(name: string): Promise<Status>

  /**
   * Returns the names that are held or waited for, sorted.
   *
   * On Redis this scans all keys, and needs permission to run SCAN. With `exactKeys`, recently held names are included.
   * @param prefix Return only the names that start with this. Default: all names.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  names(prefix?: string | null): Promise<string[]>

  /**
   * Force-releases a lock, whoever holds it, and hands it to the first waiter.
   *
   * This also frees the semaphore and the read-write lock with the same name. The old holder notices at its next renewal, and may
   * keep working until then.
   * @returns A fencing token that is larger than those of all earlier leases, and smaller than those of later ones.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, whose `outcome` says whether the lock may have been broken.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  breakLock(name: string): Promise<number>

  /**
   * Takes over an exported lease, with its fencing token, TTL, renewal setting and label.
   * @param exported The string from {@link Lease.export}. The exporting client must use the same servers and prefix.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease has expired, was already adopted, or was broken.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE if the servers are unavailable. Anything that was already taken over is
   * released.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  adopt(exported: string): Promise<Lease>

  /** Returns the interface for atomic updates of Redis values. On a quorum, its methods reject with QUORLOCK_INVALID. */
  atomic(): Atomic

  /**
   * Creates a rate limit, shared by all clients that use its name. This makes no network call.
   *
   * Each client decides by the rate that it passes, so all clients should pass the same one.
   * @throws {QuorlockError} QUORLOCK_INVALID if an argument is invalid.
   */
  rateLimit(name: string, rate: RateOptions): RateLimit

  /**
   * Returns this client's counters and histograms. This makes no network call. The result has no lock names, so its size is
   * bounded.
   */
  stats(): Stats

  /** Returns the counters of this client's rate limits. This makes no network call. */
  rateLimitStats(): RateLimitStats

  /**
   * Returns `stats` and `rateLimitStats` in the Prometheus text format. Serve it at `/metrics`, with
   * `Content-Type: text/plain; version=0.0.4`.
   * @param labels Labels to add to every sample, such as `{ worker: process.pid }` for workers that share a port.
   * @throws {QuorlockError} QUORLOCK_INVALID if a label name is not valid in Prometheus, or a metric already uses it.
   */
  prometheus(labels?: Record<string, string | number>): string

  /**
   * Shuts the client down gracefully.
   *
   * Waiting and new acquires reject with QUORLOCK_CLOSED, unless they come from a function that still runs under a lease, such as that
   * of `withLock`, or pass a held lease as `within`. The timers and callbacks that such a function has started count as part of it.
   * Holders have up to `drain` to release their leases. Leases that are still held after that are reported as lost, and are no longer
   * renewed. Their work may still be running, so this frees no lock. Each stays taken until it is released, the process exits or its TTL expires.
   *
   * On Windows, the exit releases nothing if an `exit` listener or an `uncaughtException` handler throws.
   */
  close(options?: CloseOptions): Promise<void>

  /** Closes the client at the end of an `await using` scope, after any drain that is running. It never rejects. */
  [Symbol.asyncDispose](): Promise<void>
}

/** The holder of a lock. Only `label` can be set if the holder is another library, or its client crashed over a day ago. */
export interface Holder {
  /** The host name of its machine or container. */
  host?: string
  /** Its process ID. */
  pid?: number
  /** `rust`, `python`, `node`, `java` or `c`. */
  language?: string
  /** The version of quorlock that it uses. */
  version?: string
  /** When its client was first used, by its own clock. */
  since?: Date
  /** The label that it acquired the lock with. */
  label?: string
}

/** A snapshot of a lock, for diagnostics. The lock may have changed by the time you read it. */
export interface LockInfo {
  /** Whether the lock is held. On a quorum, one owner must have it on a majority of the servers. */
  held: boolean
  /** Milliseconds until the lock expires unless it is renewed. 0 if it is not held. */
  remaining: number
  /** The holder, or null if the lock is free. */
  holder: Holder | null
  /** The number of queued waiters in all processes. Waiters that poll are not counted. */
  waiters: number
  /** The largest fencing token issued so far, or null if the servers retain none. */
  fence: number | null
}

/** A snapshot of the lock, semaphore and read-write lock of one name. It may be outdated by the time you read it. */
export interface Status {
  /** The state of the lock. */
  lock: LockInfo
  /** When the lock was acquired, by the clock that produced its fencing token, or null if that is unknown. */
  since: Date | null
  /** The holders of the semaphore's permits. */
  permits: Holder[]
  /** The holders of the read-write lock. */
  rw: Holder[]
  /** The total number of waiters for all three. */
  waiters: number
  /** The first 20 waiters of each queue, in order. */
  queue: Holder[]
}

/** A histogram of durations. */
export interface Histogram {
  /** The upper bound of each bucket, in milliseconds. The last bucket has no bound. */
  bounds: number[]
  /** The number of samples in each bucket. The counts are not cumulative. */
  counts: number[]
  /** The total number of samples. */
  count: number
  /** The sum of all samples, in milliseconds. */
  sum: number
}

/** Request counters for one server. */
export interface ServerStats {
  /** The server's `host:port` or socket path, without credentials. */
  address: string
  /** Requests made by calls, waits and renewals. */
  calls: number
  /** Requests that failed because the server was down, timed out or refused them. */
  failures: number
}

/** A client's activity in this process. All counters except `waiting` and `holding` only increase. */
export interface Stats {
  /** Acquires in progress. */
  waiting: number
  /** Leases currently held. */
  holding: number
  /** Attempts to acquire a lock, including retries. */
  attempts: number
  /** Acquires that succeeded. */
  acquired: number
  /** Acquires that failed because the lock was held, including unsuccessful `tryAcquire` calls. */
  busy: number
  /** Acquires that failed because the servers were unavailable. */
  unavailable: number
  /** Acquires that the servers rejected permanently. */
  refused: number
  /** Acquires that were aborted, or ended by closing the client. */
  cancelled: number
  /** Leases that were released. */
  released: number
  /** Leases without renewal that were garbage-collected without a release. Renewed ones stay in `holding`. */
  abandoned: number
  /** Leases that were lost, by reason. */
  lost: Record<LostReason, number>
  /** The durations of acquires, whatever their outcome. */
  wait: Histogram
  /** The durations of leases, however they ended. */
  hold: Histogram
  /** Counters for each server, in the order of the URLs. */
  servers: ServerStats[]
}

/** The calls of `take` and `acquire` on all of a client's rate limits. All counters except `waiting` only increase. */
export interface RateLimitStats {
  /** Calls that got their tokens. */
  allowed: number
  /** Calls that were denied, or whose tokens would not be due within their wait. */
  denied: number
  /** Calls that failed because the servers were unavailable. */
  unavailable: number
  /** Calls that the servers rejected permanently. */
  refused: number
  /** Calls that were cancelled, or ended by closing the client. */
  cancelled: number
  /** Calls of `acquire` in progress. */
  waiting: number
  /** The total duration of the completed calls of `acquire`, in milliseconds. */
  waited: number
}

/** Why a lease was lost: its deadline passed, the servers no longer have it, `maxHold` elapsed, or the client was closed. */
export type LostReason = 'expired' | 'taken' | 'max_hold' | 'closed'

/**
 * A held lock, valid until it is released or lost. Get one from {@link Client.acquire} or {@link Client.withLock}.
 *
 * A lease that is garbage-collected while held is not released, because its work may still be running. A warning is logged, and it is
 * renewed until it is lost, its client is closed, or its process or worker thread ends.
 */
export class Lease implements AsyncDisposable {
  private constructor()

  /** The lock's name. For a multi-lock, the first name. */
  readonly name: string

  /** The names of all the lease's locks, in the order that you passed them. */
  readonly names: string[]

  /**
   * The fencing token, which is larger than that of every earlier lease of this lock. Reject writes that carry a smaller one.
   * A reader gets the last writer's token.
   */
  readonly fence: number

  /** Whether the lease is still held. This uses the local clock and makes no network call. */
  readonly held: boolean

  /** Milliseconds until the lease's deadline, on the local clock. 0 once it is released or lost. */
  readonly remaining: number

  /** Why the lease was lost, or undefined if it was not. */
  readonly lostReason: LostReason | undefined

  /**
   * Aborts with a QuorlockError when the lease is lost, but never after a release. If the lease is already lost, it is already
   * aborted.
   *
   * A blocked event loop delays the abort, whereas `remaining` and `ensureHeld()` are always current. The signal also aborts
   * if a lease without renewal is garbage-collected.
   */
  readonly signal: AbortSignal

  /**
   * Aborts with an AbortError once somebody waits for the lock, in any process, so that the holder can stop early. The lease stays held.
   *
   * Nothing is sent until this is first read. An earlier waiter counts, but `tryAcquire` and `inspect` do not, and neither does a loss: pass
   * `AbortSignal.any([lease.signal, lease.wanted])` to the work. Waiters that poll, such as those of other libraries, may stay unseen.
   *
   * If this client's own waiters would be unseen, as on Redis without pub/sub, it aborts with QUORLOCK_INVALID instead. If that is already
   * known, reading it throws that error.
   */
  readonly wanted: AbortSignal

  /**
   * Throws unless the lease is still held. This makes no network call.
   * @throws {QuorlockError} QUORLOCK_LOST if it was lost, or QUORLOCK_CLOSED if it was released.
   */
  ensureHeld(): void

  /**
   * Checks with the servers that the lease is still held, without extending it.
   * @throws {QuorlockError} QUORLOCK_LOST, QUORLOCK_UNAVAILABLE or QUORLOCK_CLOSED.
   */
  confirm(): Promise<void>

  /**
   * Resets the lease's remaining time, counted from now. It does not add to the current time.
   * @param ttl The new TTL in milliseconds, which later renewals use too. Default: the lease's current TTL.
   * @returns The new remaining time, in milliseconds.
   * @throws {QuorlockError} QUORLOCK_LOST, QUORLOCK_UNAVAILABLE, QUORLOCK_INVALID or QUORLOCK_CLOSED.
   */
  extend(ttl?: number): Promise<number>

  /**
   * Releases the lease.
   * @returns True, or false if it was already released.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease was lost. The lock's current holder is not affected.
   */
  release(): Promise<boolean>

  /**
   * Gives up the lease so that another process, in any language, can continue it with {@link Client.adopt}.
   *
   * The lease is first extended to a full TTL, and must be adopted within that time. This process no longer holds or renews it.
   * @returns A secret string that can be adopted once.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, in which case this process still holds the lease.
   * @throws {QuorlockError} QUORLOCK_LOST or QUORLOCK_CLOSED.
   */
  export(): Promise<string>

  /**
   * Converts a write lease to a read lease, without letting another writer in between.
   * @returns The read lease. This lease ends.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, in which case either the lock was released or this lease continues; check
   * `held`.
   * @throws {QuorlockError} QUORLOCK_INVALID if this is not a write lease, QUORLOCK_LOST or QUORLOCK_CLOSED.
   */
  downgrade(): Promise<Lease>

  /** Returns the lease's name, fencing token and state, for `JSON.stringify` and loggers. It never includes the owner token. */
  toJSON(): Pick<Lease, 'name' | 'fence' | 'held' | 'remaining' | 'lostReason'>

  /**
   * Releases the lease at the end of an `await using` scope. It rejects with QUORLOCK_LOST if the lease was lost, unless an error
   * has reported that, or `signal` was read. A scope cannot begin with a lease that has ended, so clean up with `release()` instead.
   */
  [Symbol.asyncDispose](): Promise<void>
}

/** A reusable handle for acquiring semaphore permits, or one side of a read-write lock. The handle itself holds nothing. */
export class Lock {
  /** Get one from {@link Client.semaphore} or {@link Client.rwLock}. */
  protected constructor()

  /** The name that it was created with. */
  readonly name: string

  /** Acquires it, waiting until it is available. The result and errors are those of {@link Client.acquire}. */
  acquire(options?: LockOptions): Promise<Lease>

  /** Acquires it without waiting, or returns null. The errors are those of {@link Client.tryAcquire}. */
  tryAcquire(options?: TryLockOptions): Promise<Lease | null>

  /** Acquires it, runs `body`, and releases it. The result and errors are those of {@link Client.withLock}. */
  withLock<T>(body: (lease: Lease) => T | PromiseLike<T>, options?: WithLockOptions): Promise<T>
  withLock<T>(options: WithLockOptions | undefined, body: (lease: Lease) => T | PromiseLike<T>): Promise<T>
}

/** Options of {@link Client.semaphore}. */
export interface SemaphoreOptions {
  /** How many permits each lease acquires, all together. At most 1000. Default: 1. */
  n?: number | undefined
}

/**
 * A semaphore, from {@link Client.semaphore}. Each acquire takes `n` permits.
 *
 * Waiters are served in FIFO order. A crashed holder's permits are freed when their TTL expires.
 */
export class Semaphore extends Lock {
  private constructor()

  /**
   * Returns the number of free permits. Queued waiters get them first.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  available(): Promise<number>

  /**
   * Returns the current holders with their labels, one entry per lease.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  holders(): Promise<Holder[]>
}

/**
 * A read-write lock, from {@link Client.rwLock}, held by any number of readers or by one writer.
 *
 * Readers and writers wait in one FIFO queue, so neither can starve. The fencing token increases with each writer, and readers
 * get the last writer's token.
 */
export interface RwLock {
  /** The lock's name. */
  readonly name: string
  /** The lock for shared (read) access. */
  readonly read: Lock
  /** The lock for exclusive (write) access. See also {@link Lease.downgrade}. */
  readonly write: Lock
}

/** Options of {@link Client.election}. All durations are milliseconds. */
export interface ElectionOptions {
  /** How long a term lasts if it is not renewed. Default: the client's setting, else 30000. */
  ttl?: number | null | undefined
  /** Timeout for {@link Election.campaign}. Default: the client's setting, else no timeout. */
  wait?: number | null | undefined
  /** Whether to renew the leader's lease in the background. Default: true. */
  renew?: boolean | null | undefined
  /** A description of this candidate, which others see as `holder.label` while it leads. */
  label?: string | null | undefined
  /**
   * How long nobody becomes leader after a term is lost rather than resigned, so that the old leader's work can finish. Default:
   * 0.
   */
  lockDelay?: number | null | undefined
}

/**
 * A leader election, from {@link Client.election}.
 *
 * The leader holds a lease, whose fencing token is the term number. Losing the lease ends the term. Releasing it resigns, and the
 * next candidate takes over immediately.
 */
export class Election {
  private constructor()

  /** The election's name. */
  readonly name: string

  /**
   * Waits to become the leader. Candidates are served in FIFO order.
   * @returns The lease for this term. Release it to resign.
   * @throws {QuorlockError} QUORLOCK_BUSY if `wait` expires, and the other errors of {@link Client.acquire}.
   */
  campaign(options?: BeginOptions): Promise<Lease>

  /**
   * Runs `body` whenever this process is the leader, until it finishes during a term.
   *
   * After a loss, the call campaigns again and retries through outages. It discards that run's result, or an error caused by the
   * loss (QUORLOCK_LOST, QUORLOCK_STALE or an AbortError). Any other error from `body` propagates.
   *
   * The call always waits for `body`, so use `lease.signal` to stop the work after a loss. `signal` stops campaigning with an
   * AbortError. Pass it to `body` too if that should stop as well.
   * @returns The result of `body`, after resigning.
   * @throws {QuorlockError} QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  run<T>(body: (lease: Lease) => T | PromiseLike<T>, options?: BeginOptions): Promise<T>

  /**
   * Returns the current leader, whose `fence` is the term number. It is null if there is none, including during the lock delay.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  leader(): Promise<LockInfo | null>

  /**
   * Yields the current leader and then each change. Null means that there is no leader.
   *
   * It polls once per second and retries through outages, so it can miss a very short term. It keeps the process alive only while
   * you wait for the next item. When `signal` aborts, the iteration ends without an error.
   * @throws {QuorlockError} QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  watch(options?: WaitOptions): AsyncGenerator<LockInfo | null, void, void>
}

/** Options of {@link Client.runOnce}. All durations are milliseconds. */
export interface RunOnceOptions {
  /** How long the job counts as done and its result is cached. With 0, every call runs the job, but never concurrently. */
  keep: number
  /** How long a worker keeps the job if its lease is not renewed. Default: the client's setting, else 30000. */
  ttl?: number | null | undefined
  /** How long to wait for a worker that is running the job. 0 does not wait. Default: the client's setting, else no timeout. */
  wait?: number | null | undefined
  /** What happens when `wait` expires: `raise` rejects with QUORLOCK_BUSY, and `skip` returns null. Default: `raise`. */
  busy?: 'raise' | 'skip' | undefined
  /** After this long, a running worker loses the job to the next one. Default: no limit. */
  maxHold?: number | null | undefined
  /**
   * After this many failures or crashes, callers get QUORLOCK_REFUSED until `keep` elapses or you call {@link RunOnce.forget}.
   * Default: no limit.
   */
  maxAttempts?: number | null | undefined
  /** A description of the worker, at most 256 bytes. Default: the client's setting. */
  label?: string | null | undefined
  /** How long to hold off the next attempt after a failure or crash. Default: 0. */
  retryAfter?: number | null | undefined
  /** The job counts as running for at least this long. Use it for schedulers whose clocks differ. Default: 0. */
  atLeastFor?: number | null | undefined
}

/** Options of a job whose result is cached as JSON. */
export interface JsonRunOnceOptions extends RunOnceOptions {
  /**
   * Caches every result as JSON. Python's `codec="json"` uses the same format.
   *
   * If a result cannot be stored, the job still counts as done, and every caller gets QUORLOCK_INVALID with a `result` property.
   * That applies to a bigint, NaN, Map, Set, bytes, a cycle, and anything over 64 KiB.
   *
   * A caller with the codec reads bytes from a worker without it as a string, and gets an error if that worker returned nothing.
   */
  codec: 'json'
}

/** A job's function. It takes the lease and may return a result. */
export type JobBody<T = Bytes | null | void> = (lease: Lease) => T | PromiseLike<T>

/**
 * The type that callers receive for a job's result: null for no result, and otherwise parsed JSON. Without a codec, bytes come back
 * as a Buffer.
 */
export type JobResult<T, Codec extends 'json' | undefined = undefined> = T extends null | undefined | void
  ? null
  : T extends (Codec extends 'json' ? never : Exclude<Bytes, string>)
    ? Buffer
    : Parsed<T>

/** The type of a value after a round trip through JSON. For example, a Date becomes a string. */
export type Parsed<T> = T extends { toJSON(...args: never[]): infer J } ? J : T extends object ? { [K in keyof T]: Parsed<T[K]> } : T

/** The outcome of one call of a job. */
export interface JobOutcome<T> {
  /** `ran` if this call ran the job, `kept` if it returned the cached result, or `skipped` if the job was busy. */
  how: 'ran' | 'kept' | 'skipped'
  /** The job's result. Null if there was none, it could not be cached, or the job was skipped. */
  value: T | null
}

/**
 * A job that runs once across all workers, from {@link Client.runOnce}. A worker holds the lock with the job's name while it
 * runs.
 */
export class RunOnce<Codec extends 'json' | undefined = undefined> {
  private constructor()

  /** The job's name. */
  readonly name: string

  /**
   * Runs `body` and caches its result, unless the job has already run. If another worker is running it, the call waits for that
   * result.
   *
   * The job is done when `body` returns, whatever the value. An error from `body` propagates and counts as a failed attempt.
   *
   * Without {@link JsonRunOnceOptions.codec}, strings and bytes are cached as they are, and other values as JSON. If a result is
   * not JSON-serializable (a bigint, NaN, Map, Set, nested promise or cycle) or exceeds 64 KiB, the caller that ran the job receives
   * it, and later callers get an error.
   * @returns The job's result, whether it ran now or earlier. Null if it had none or was skipped.
   * @throws {QuorlockError} QUORLOCK_BUSY if, when `wait` expires, the job is running elsewhere or waiting for `retryAfter`.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease ended before completion was recorded. The job may run again.
   * @throws {QuorlockError} QUORLOCK_INVALID if the job has run, but its result could not be stored.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the job has used up `maxAttempts`, or the server is a full cache that
   * would evict the result within `keep`, and the other errors of {@link Client.acquire}.
   */
  run<T>(body: JobBody<T>, options?: BeginOptions): Promise<JobResult<T, Codec> | null>

  /** Runs the job like {@link RunOnce.run}, and also reports whether it ran now, had already run, or was skipped. */
  attempt<T>(body: JobBody<T>, options?: BeginOptions): Promise<JobOutcome<JobResult<T, Codec>>>

  /**
   * Returns the cached result: null if the job had none, or undefined if it has not run. Specify its type as `T`.
   * @throws {QuorlockError} QUORLOCK_INVALID if the job has run, but its result could not be stored.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  result<T = Codec extends 'json' ? unknown : Buffer | string>(): Promise<T | null | undefined>

  /**
   * Clears the job's result and attempt count, so that it runs again. A run in progress continues.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  forget(): Promise<void>
}

/**
 * Options of {@link Client.scheduled}. All durations are milliseconds.
 *
 * Set either `every` or `cron`. With neither, each call must pass its tick as {@link TickOptions.at}.
 */
export interface ScheduledJobOptions {
  /** The ticks as the multiples of this period since 1970, in UTC. */
  every?: number | null | undefined
  /** The ticks as a cron expression: five fields, six with the second first, or a name such as `@daily` or `@every 1h`. */
  cron?: string | null | undefined
  /**
   * The time zone of `cron`, by its IANA name, such as `Europe/Berlin`. Use that of your scheduler. It is required unless the ticks are
   * the same in every zone, such as every minute.
   */
  tz?: string | null | undefined
  /** What a call does while another tick is running: `skip` its own tick, or `wait` for that run to end. Default: `skip`. */
  overlap?: 'skip' | 'wait' | undefined
  /** How often one tick may start, on all machines together. Default: no limit. */
  maxAttempts?: number | null | undefined
  /** How long after a failure or crash the same tick may start again. It does not delay other ticks. Default: 0. */
  retryAfter?: number | null | undefined
  /** How long a crashed run blocks the next. Default: the client's setting, else 30000. */
  ttl?: number | null | undefined
  /** How long a call waits for a run on another machine before it skips its tick. Default: the client's setting, else no timeout. */
  wait?: number | null | undefined
  /** After this long, a run loses its lease, so that another may start. Default: no limit. */
  maxHold?: number | null | undefined
  /** A description of the worker, at most 256 bytes. Default: the client's setting. */
  label?: string | null | undefined
}

/** Options of {@link ScheduledJob.run}. `signal` cancels the wait for another machine, not a body that has started. */
export interface TickOptions extends BeginOptions {
  /**
   * The scheduled time that your scheduler has passed: a Date, or milliseconds since 1970. For a job with `every` or `cron`, it
   * replaces the clock in selecting the tick. Otherwise it is the tick. Default: now.
   */
  at?: Date | number | undefined
  /**
   * Makes this a run by hand, which runs its tick even if that has succeeded. It never lowers the last successful tick. It ignores
   * `maxAttempts` and `retryAfter`, and waits for any running tick, so its only skip is `busy`. Do not pass it from a scheduler,
   * because every machine would run the tick. Default: false.
   */
  again?: boolean | null | undefined
}

/** What the body of a scheduled job receives. */
export interface JobRun {
  /** The scheduled time that this run is for. */
  readonly tick: Date
  /** The last tick that has succeeded, so that the run can catch up on those in between. Null if there is none. */
  readonly lastTick: Date | null
  /** Which attempt at this tick it is, from 1. */
  readonly attempt: number
  /** The fencing token of the run's lease. */
  readonly fence: number
  /** The lease on the job's lock. Its `signal` aborts when it is lost. Do not release it, or the run counts as lost. */
  readonly lease: Lease
}

/**
 * Why a call of a scheduled job did not run its tick.
 *
 * - `done`: this tick or a later one has succeeded.
 * - `overlap`: another tick was running, or something else held the job's lock, and the job has `overlap: 'skip'`.
 * - `busy`: the job's lock was still held when `wait` expired.
 * - `retry_after`: this tick has failed, and its `retryAfter` ends later than `wait`.
 * - `max_attempts`: this tick has been attempted `maxAttempts` times.
 */
export type SkipReason = 'done' | 'overlap' | 'busy' | 'retry_after' | 'max_attempts'

/** The outcome of one call of a scheduled job: the body's value, or the reason for a skip and the job's record at that time. */
export type TickOutcome<T> = { ran: true; tick: Date; value: T } | { ran: false; tick: Date; skipped: SkipReason; record: JobRecord }

/** The last success and the last attempt of a scheduled job. */
export interface JobRecord {
  /** The latest run that has succeeded. Null if there is none. */
  lastSuccess: RunRecord | null
  /** The latest run, whatever its outcome. Null if the job has never started. */
  lastAttempt: RunRecord | null
  /** The milliseconds since the last success ended, by the server's clock. Null if there is none. */
  successAge: number | null
}

/** One run of a scheduled job. */
export interface RunRecord {
  /** The scheduled time that the run was for. */
  tick: Date
  /** Which attempt at this tick it was, from 1. */
  attempt: number
  /** The host name of its machine or container. */
  host: string
  /** Its fencing token. */
  fence: number
  /** When it started, by the server's clock. */
  started: Date
  /** How many milliseconds it took. Null if it is running or was lost. */
  duration: number | null
  /** A run is `lost` if its lease ended before it reported an outcome. After a crash, it is `running` until its TTL expires. */
  outcome: 'running' | 'succeeded' | 'failed' | 'lost'
  /** The exit status of a failed command or C program. Otherwise null. */
  exitStatus: number | null
  /** The class name of what a failed body has thrown, or its `typeof` if it has no class. Otherwise null. */
  errorType: string | null
}

/**
 * A job that runs once per tick, its scheduled time, across all machines. It comes from {@link Client.scheduled}.
 *
 * A tick succeeds at most once, and runs never overlap. A running job holds the lock with the job's name.
 */
export class ScheduledJob {
  private constructor()

  /** The job's name. */
  readonly name: string

  /**
   * Runs `body` for the current tick, unless that is skipped, and records its outcome. While another machine runs the same tick,
   * the call waits, so that it can take over after a failure or crash.
   *
   * An error from `body` propagates and counts as a failed attempt. The record gets its class name, but never its message.
   * @returns The value of `body`, or undefined if the tick was skipped.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease ended before the success was recorded. The tick may run again.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the tick is over a minute ahead of the server's clock.
   * @throws {QuorlockError} QUORLOCK_INVALID if `at` is not in the years 2000 to 2999, or is missing for a job without a schedule.
   * @throws {QuorlockError} The other errors of {@link Client.acquire}, except that a held lock leads to a skip.
   */
  run<T>(body: (run: JobRun) => T | PromiseLike<T>, options?: TickOptions): Promise<T | undefined>

  /** Runs the job like {@link ScheduledJob.run}, and also reports the tick, and whether it ran or why it was skipped. */
  attempt<T>(body: (run: JobRun) => T | PromiseLike<T>, options?: TickOptions): Promise<TickOutcome<T>>

  /** Returns the job's record, like {@link Client.jobRecord}. */
  record(): Promise<JobRecord>

  /**
   * Clears the job's record, so that any tick can run again. It acquires the job's lock for that, so it waits for a running job.
   * @throws {QuorlockError} QUORLOCK_LOST if the lease ended before the record was cleared, and the errors of
   * {@link Client.acquire}.
   */
  forget(): Promise<void>
}

/** A string, which is written as UTF-8, or bytes. */
export type Bytes = string | Uint8Array

/** A value to store. An integer, which must be safe or a bigint, is written in decimal. */
export type Value = Bytes | number | bigint

/** An argument of a command or script. Numbers are written in decimal. */
export type Word = Bytes | number | bigint

/** A Redis reply. Integers are numbers, or bigints beyond the safe range. A map is a flat array of keys and values. */
export type Reply = null | number | bigint | Buffer | Reply[]

/** A sync or async iterable. */
export type Items<T> = Iterable<T> | AsyncIterable<T>

/** The input that {@link Atomic.replace} accepts for each type. A string can be passed whole or in chunks. */
export interface Content {
  string: Value | ArrayBufferLike | ArrayBufferView | Items<Value>
  list: Items<Value>
  set: Items<Value>
  /** Field-value pairs, such as a Map, or an object. */
  hash: Items<readonly [field: Value, value: Value]> | { readonly [field: string]: Value }
  /** Member-score pairs, such as a Map, or an object. */
  sorted_set: Items<readonly [member: Value, score: number]> | { readonly [member: string]: number }
}

/** Options of a write. */
export interface WriteOptions {
  /** The key's new TTL, in milliseconds. By default it keeps its current TTL. */
  ttl?: number | null | undefined
}

/** Options of {@link Atomic.incrementIfAtMost}. */
export interface CounterOptions {
  /** The initial value if the key does not exist. By default the key must exist. */
  start?: bigint | number | null | undefined
  /** The TTL in milliseconds of a counter that this call creates. Requires `start`. By default it never expires. */
  ttl?: number | null | undefined
}

/** Options of {@link Atomic.decrementIfAtLeast}. */
export interface DecrementOptions extends CounterOptions {
  /** The lowest allowed result. Default: 0. */
  floor?: bigint | number | undefined
}

/** Options of {@link Atomic.transaction}. */
export interface TransactionOptions {
  /** The maximum number of attempts, at least 1. Default: 100. */
  maxAttempts?: number | null | undefined
  /** No attempt starts later than this many milliseconds after the first. Default: 10000. */
  wait?: number | null | undefined
}

/** Options of {@link Atomic.replace}. */
export interface ReplaceOptions extends WriteOptions {
  /** Called and awaited after each batch, with the number of items (or bytes, for a string) written so far. */
  progress?: ((count: number) => unknown) | null | undefined
}

/**
 * Atomic updates of Redis values, from {@link Client.atomic}. Keys are used as they are, without the client's prefix. 64-bit
 * integers are returned as bigints, and accepted as bigints or safe integers.
 *
 * A release can overtake a write that is still in progress, so await a write before you release its lock.
 *
 * A write is never resent, so it happens at most once. Every method can reject with these codes:
 *
 * - QUORLOCK_UNAVAILABLE: there was no reply within `serverTimeout`. `outcome` is `not applied` or `unknown`.
 * - QUORLOCK_REFUSED: a permission is missing or the key has the wrong type. Nothing changed.
 * - QUORLOCK_INVALID: an argument is invalid, the client is for a quorum, or the keys are in different cluster slots.
 * - QUORLOCK_CLOSED: the client is closed.
 */
export class Atomic {
  private constructor()

  /**
   * Sets a key's value only if it currently equals `expected`, byte for byte.
   * @param expected The required current value, or null if the key must not exist.
   * @param value The new value, or null to delete the key.
   * @returns Whether the value was changed.
   */
  compareAndSet(key: string, expected: Value | null, value: Value | null, options?: WriteOptions): Promise<boolean>

  /**
   * Subtracts `n` from a 64-bit counter, unless the result would be below `floor`, which defaults to 0.
   * @returns The new value, or null if the condition failed and nothing changed.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the key is not a 64-bit integer, or is missing and there is no `start`.
   */
  decrementIfAtLeast(key: string, n: bigint | number, options?: DecrementOptions): Promise<bigint | null>

  /**
   * Adds `n` to a 64-bit counter, unless the result would exceed `ceiling`. For a daily quota, put the date in the key and pass
   * `start: 0` and a `ttl`.
   * @returns The new value, or null if the condition failed and nothing changed.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the key is not a 64-bit integer, or is missing and there is no `start`.
   */
  incrementIfAtMost(key: string, n: bigint | number, ceiling: bigint | number, options?: CounterOptions): Promise<bigint | null>

  /**
   * Moves `amount`, at least 1, from one 64-bit counter to another. Their sum never changes.
   * @returns Both new values, or null if `from` has less than `amount` and nothing changed.
   * @throws {QuorlockError} QUORLOCK_REFUSED if a key is missing, is not a 64-bit integer or would overflow.
   */
  transfer(from: string, to: string, amount: bigint | number): Promise<{ from: bigint; to: bigint } | null>

  /**
   * Runs an optimistic transaction, retrying it whenever another client changes one of `keys`.
   *
   * `body` reads values and queues commands, which then run atomically. If it throws, the error propagates and nothing is
   * written. If it queues nothing, nothing is written.
   *
   * Every key that `body` reads is watched too. After a change, `body` also runs again if it queued nothing, or if it threw after
   * several reads. Transactions of one client take turns on `keys`.
   * @returns The result of the last call to `body`.
   * @throws {QuorlockError} QUORLOCK_CONFLICT if the attempts or the time run out. Nothing was written.
   * @throws {QuorlockError} QUORLOCK_REFUSED with the outcome `partly applied` if one queued command failed and others ran, or
   * `unknown` if all failed but a script or function among them may have written.
   */
  transaction<T>(
    keys: readonly string[],
    body: (tx: Transaction) => T | PromiseLike<T>,
    options?: TransactionOptions,
  ): Promise<T>

  /**
   * Replaces a key's whole value atomically. Readers see the old value or the new one. If there are no items, the key is deleted.
   *
   * An error from `items` or `progress` propagates. The key then keeps its old value, as it does if the process crashes.
   * @returns The number of items, or of bytes for a string.
   * @throws {QuorlockError} QUORLOCK_REFUSED if the key holds a different type.
   * @throws {QuorlockError} QUORLOCK_INVALID if `items` is a promise.
   */
  replace<K extends keyof Content>(key: string, kind: K, items: Content[K], options?: ReplaceOptions): Promise<number>

  /**
   * Runs a Lua script atomically and at most once, with `keys` as KEYS and `args` as ARGV. It takes one round trip once the server
   * has cached the script, and never conflicts, so it suits a hot key. Pass at least one key, and every key that the script uses.
   * @returns The script's result. Lua numbers are doubles, so return large integers as strings.
   * @throws {QuorlockError} QUORLOCK_REFUSED with the outcome `unknown` if the script failed. Its earlier writes remain.
   */
  eval(keys: readonly string[], script: string, args?: readonly Word[]): Promise<Reply>

  /**
   * Reads a key's value and records your fencing token, so that no former holder can write afterwards. Use it before
   * {@link Atomic.fencedSet} in a read-modify-write. It writes `{KEY}:fence`, also if the key does not exist.
   * @param fence The fencing token of an exclusive lease, not that of a reader or a semaphore's permit.
   * @returns The value, or null if the key does not exist.
   * @throws {QuorlockError} QUORLOCK_STALE if a larger token was seen, which is in `currentFence`. Nothing changed.
   */
  fencedGet(key: string, fence: number): Promise<Buffer | null>

  /**
   * Sets a key's value, unless a larger fencing token has been seen for it. The largest token is stored at
   * `{KEY}:fence`.
   * @throws {QuorlockError} QUORLOCK_STALE if a larger token was seen, which is in `currentFence`. Nothing changed.
   */
  fencedSet(key: string, value: Value, fence: number, options?: WriteOptions): Promise<void>

  /**
   * Runs a Lua script with `keys` as KEYS and `args` as ARGV, unless a larger fencing token has been seen for the first key.
   * Only the first key is fenced.
   * @returns The script's result. Lua numbers are doubles, so return large integers as strings.
   * @throws {QuorlockError} QUORLOCK_STALE if a larger token was seen, which is in `currentFence`. Nothing changed.
   * @throws {QuorlockError} QUORLOCK_REFUSED with the outcome `unknown` if the script failed. Its earlier writes remain.
   */
  fencedUpdate(keys: readonly string[], fence: number, script: string, args?: readonly Word[]): Promise<Reply>
}

/**
 * One attempt of {@link Atomic.transaction}. Once its body has ended, reads and `queue` fail with QUORLOCK_INVALID, also while a
 * retry runs.
 */
export class Transaction {
  private constructor()

  /** The number of this attempt, starting at 1. */
  readonly attempt: number

  /**
   * Returns the current string value of `key`, or null if it does not exist.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  get(key: string): Promise<Buffer | null>

  /**
   * Runs a read-only command and returns its reply, as in `read('HGETALL', key)`.
   * @throws {QuorlockError} QUORLOCK_INVALID if the command is not read-only.
   */
  read(...command: Word[]): Promise<Reply>

  /**
   * Queues a command to run when the transaction commits. This makes no network call.
   * @throws {QuorlockError} QUORLOCK_INVALID if the command is invalid.
   */
  queue(...command: Word[]): void
}

/**
 * An in-memory check of fencing tokens, for a service that guards its own state.
 *
 * It tracks the largest token of each resource. After evicting resources, it requires at least the largest evicted token for any
 * unknown resource. It may therefore reject a valid holder, but never admits a stale one.
 */
export class FenceGate {
  /**
   * Creates a gate.
   * @param capacity The maximum number of resources to track. It should exceed the number in use at the same time.
   * @throws {QuorlockError} QUORLOCK_INVALID if `capacity` is invalid.
   */
  constructor(capacity: number)

  /**
   * Accepts and records a token, unless a larger one has been seen for the resource.
   * @throws {QuorlockError} QUORLOCK_STALE, with the larger token in `currentFence`, or QUORLOCK_INVALID.
   */
  admit(resource: string, fence: number): void
}

/**
 * Fault injection for the in-process test backend at `memory://NAME`.
 *
 * The server exists until the process ends, with or without this object. An invalid argument throws QUORLOCK_INVALID.
 */
export class MemoryServer {
  /** Returns a handle to the server with this name or `memory://` URL. */
  constructor(name: string | URL)

  /** The URL to pass to a client. */
  readonly url: string

  /** Expires everything held under `name`. Except on a quorum, its leases are lost by the time this returns. */
  expire(name: string): void

  /** Stops processing requests until `thaw`. The server's clock keeps running. */
  freeze(): void

  /** Resumes, starting with the requests that arrived while the server was frozen. */
  thaw(): void

  /** Runs the next `count` requests, but breaks the connection instead of replying. 0 turns this off. */
  dropAnswers(count: number): void

  /**
   * Advances the server's clock by `by` milliseconds, which ages locks, job results and rate limits. Holders notice only when
   * they next contact the server.
   */
  clockForward(by: number): void

  /** Sets the server's clock back by `by` milliseconds. */
  clockBack(by: number): void

  /** Clears all keys and faults, and resets the clock. Leases are lost as with {@link MemoryServer.expire}. */
  reset(): void
}

/** The rate of a {@link Client.rateLimit}. */
export interface RateOptions {
  /** How many tokens are refilled, evenly, in each period. A limit of 0 denies requests. */
  limit: number
  /** The period, in milliseconds. */
  per: number
  /**
   * The size of the token bucket. The first period after an idle time can allow `burst + limit` tokens; to prevent that, use
   * `strict`. Default: `limit`.
   */
  burst?: number | null | undefined
  /**
   * How many tokens the client may take in one request, to serve later calls locally. Total use never exceeds the limit, but each
   * client can spend up to `batch - 1` tokens later, on top of a burst. Default: 1.
   */
  batch?: number | null | undefined
  /**
   * Whether to allow at most `limit` tokens in any window of length `per`. They can still be taken all together. It cannot be
   * combined with `burst`, `batch` or a quorum, and is counted separately from the non-strict limit of the same name. Default: false.
   */
  strict?: boolean | null | undefined
}

/** Options of {@link RateLimit.acquire}. */
export interface TakeOptions {
  /** Timeout in milliseconds. 0 makes one attempt. Default: Infinity. */
  wait?: number | null | undefined
  /** Cancels the wait and returns the reserved tokens. */
  signal?: AbortSignal | null | undefined
}

/** A rate limit's decision. Check `allowed`, because the object is always truthy. Times are rounded up to whole milliseconds. */
export interface Decision {
  /** Whether the tokens were taken. If not, none were. */
  allowed: boolean
  /** The number of tokens available now. */
  remaining: number
  /** The time until enough tokens are available, if nobody else takes any. 0 if allowed; one period if the limit is 0. */
  retryAfter: number
  /** The time until the limit is full again, if nobody takes any tokens. For combined limits, until all of them are. */
  fullAfter: number
  /** The configured limit. For combined limits, the one with the fewest tokens left. */
  limit: number
}

/**
 * A rate limit, from {@link Client.rateLimit}. A decision uses the server's clock and costs at most one command per server.
 *
 * On a quorum, a majority decides. More than the limit can pass there, so keep a limit that must never be exceeded on one server.
 */
export class RateLimit {
  private constructor()

  /** The limit's name. */
  readonly name: string

  /**
   * Combines this limit with another. The result takes tokens from both atomically, or from neither, and ignores `batch`. This
   * makes no network call.
   * @param each How many of the other limit's tokens to take for each token of this one. Default: 1.
   * @throws {QuorlockError} QUORLOCK_INVALID if `other` belongs to another client or is already included.
   */
  plus(other: RateLimit, each?: number): RateLimit

  /**
   * Takes `n` tokens if they are all available, without waiting.
   * @param n The number of tokens. Taking 0 is always allowed. Default: 1.
   * @throws {QuorlockError} QUORLOCK_INVALID if `n` is more than the limit can ever hold.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, in which case the tokens may have been used anyway.
   * @throws {QuorlockError} QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  take(n?: number): Promise<Decision>

  /**
   * Reserves `n` tokens and waits until they are due. A client serves its callers in FIFO order.
   *
   * It retries through outages for as long as it may wait. If `signal` aborts, it rejects with an AbortError whose `cause` is the
   * signal's reason.
   * @param n The number of tokens. Default: 1.
   * @throws {QuorlockError} QUORLOCK_BUSY, immediately, if the tokens would not be due within `wait`, and the errors of
   * {@link RateLimit.take}.
   */
  acquire(n?: number, options?: TakeOptions): Promise<Decision>

  /**
   * Returns `n` tokens (default 1) that were taken but not used. A strict limit refunds only this object's tokens, and none once
   * it has kept any for over a period. So create a limiter object for each request. One that has taken none stands for its client.
   * @throws {QuorlockError} QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  giveBack(n?: number): Promise<void>

  /**
   * Returns the decision that taking one token would get, without taking it.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  peek(): Promise<Decision>

  /**
   * Refills the limit for all clients.
   * @throws {QuorlockError} QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
   */
  reset(): Promise<void>
}

/** The kind of a {@link QuorlockError}. These strings are stable. */
export type QuorlockErrorCode =
  /** Another client held the lock until `wait` expired. Try again later. */
  | 'QUORLOCK_BUSY'
  /** The lease expired or was taken away. Stop the protected work. */
  | 'QUORLOCK_LOST'
  /** The server, or a majority of the quorum, was unavailable. Retry with backoff. */
  | 'QUORLOCK_UNAVAILABLE'
  /** The protected resource has seen a larger fencing token. Stop, because a newer holder exists. */
  | 'QUORLOCK_STALE'
  /** A transaction ran out of retries because its keys kept changing, or a fenced SQL transaction has an outdated snapshot. */
  | 'QUORLOCK_CONFLICT'
  /** The server rejected the request permanently. Fix its configuration or the key. */
  | 'QUORLOCK_REFUSED'
  /** An argument or option is invalid. Nothing was sent. */
  | 'QUORLOCK_INVALID'
  /** The client is closed, or the lease was already released. */
  | 'QUORLOCK_CLOSED'
  /** A bug in quorlock. Please report it. */
  | 'QUORLOCK_INTERNAL'

/** One server's response in the last attempt of a failed call. */
export interface ServerCause {
  /** The server's `host:port` or socket path, without credentials. */
  address: string
  /** A description of the response or error. */
  cause: string
}

/** The class of all quorlock errors. Its message, properties and JSON never contain a password or owner token. */
export class QuorlockError extends Error {
  protected constructor()

  readonly name: 'QuorlockError'
  readonly code: QuorlockErrorCode
  /** The short form of `code`, which is the same in every language. */
  readonly kind: 'busy' | 'lost' | 'unavailable' | 'stale' | 'conflict' | 'refused' | 'invalid' | 'closed' | 'internal'
  /** The lock name or key that the error is about, if any. */
  readonly lockName: string | undefined
  /** The label of the caller's lock or lease, if it has one and could not be acquired or was lost. */
  readonly label: string | undefined
  /** Each server's response in the last attempt. Empty if no request was made. */
  readonly servers: readonly ServerCause[]
  /** The number of attempts that were made. */
  readonly attempts: number
  /** How long the call took, in milliseconds. */
  readonly elapsed: number
  /** Whether a failed write took effect. An `unknown` one can still arrive later, so a read does not prove that a retry is safe. */
  readonly outcome: 'not applied' | 'unknown' | 'partly applied' | undefined
  /**
   * What became of the fenced transaction that failed with this error, or else of the lease's latest one. It is
   * `unknown` for a lease without one, if another has run in this process since its grant.
   */
  readonly transactionOutcome: 'committed' | 'rolled back' | 'unknown' | undefined
  /** For QUORLOCK_STALE, the larger token that the protected resource has seen. */
  readonly currentFence: number | undefined
  /**
   * For QUORLOCK_LOST from `withLock`, the result of the body. For a job whose result could not be stored, that result if this
   * call ran the job, and otherwise undefined.
   */
  readonly result?: unknown

  /** Returns the message and all properties except `result`, for `JSON.stringify`. */
  toJSON(): object
}

/**
 * The error of a {@link Client.getOrRun} that has waited for the `make` of another caller of the same client, which failed. Its code is
 * QUORLOCK_CONFLICT, and its `cause` is what that `make` threw, whose message it repeats.
 */
export class SharedFailureError extends QuorlockError {
  private constructor()
}

/**
 * A log event, published through `node:diagnostics_channel` on `quorlock:debug`, `quorlock:info`, `quorlock:warn` or
 * `quorlock:error`. A warning or error whose channel has no subscriber goes to `process.emitWarning` as a `QuorlockWarning`.
 */
export interface QuorlockEvent {
  level: 'debug' | 'info' | 'warn' | 'error'
  message: string
  /** Further fields, such as `name`, `label`, `server` and `reason`. */
  [field: string]: string
}

/**
 * Releases this process's leases when SIGTERM, SIGINT or SIGHUP ends it, as under `node --watch`. By default they are left to their TTL.
 *
 * Child processes and database statements outlive the process, and then run beside the next holder. Use this in development, or for
 * work that is protected by fencing tokens. For graceful shutdown, handle the signal and call {@link Client.close} with `drain`.
 *
 * A signal for which the program has a listener, now or later, is left alone. The locks become free 0.6 s after the signal. The
 * environment variable `QUORLOCK_RELEASE_ON_SIGNAL=1` does the same. It has no effect on Windows.
 *
 * The program keeps running for at most 0.3 s after the signal. During that time, calls that would acquire a lock, complete a job or write a value
 * never settle. A second signal ends the process immediately. The environment variable also accepts `true`, `yes` and `on`. None of this has any
 * effect unless the main thread has loaded quorlock.
 *
 * Throws QUORLOCK_UNAVAILABLE if the system has no thread, descriptor or timer to spare, and QUORLOCK_INVALID if one of quorlock's
 * environment variables has a bad value.
 */
export function releaseOnSignal(): void

/** The version of this package. */
export const version: string
