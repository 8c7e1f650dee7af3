/// <reference types="node" />

/**
 * Distributed locks on Redis and Valkey, and atomic updates of what they guard. All durations are milliseconds.
 * @module quorlock
 */

/** Options of a client; what is left out has the default. All durations are milliseconds. */
export interface ClientOptions {
  /** Default TTL of its locks: 30 000. See {@link TryLockOptions.ttl}. */
  ttl?: number | undefined
  /** Default wait of its locks: no limit. See {@link LockOptions.wait}. */
  wait?: number | undefined
  /** Default label of its locks. See {@link TryLockOptions.label}. */
  label?: string | undefined
  /** Limit for one server and one call, connecting included: 50, and more for a server that is measured to be far away. */
  serverTimeout?: number | undefined
  /** Part of the TTL that is set aside for clocks running at different rates: 0.01. Another 2 ms always are. */
  drift?: number | undefined
  /** What every key begins with: `lock:`. No braces. */
  prefix?: string | undefined
  /** The lock's key is the name itself, shared with other libraries that use a plain string key: false. */
  exactKeys?: boolean | undefined
  /** How long a waiter to whom the lock is handed may take to claim it: 1000. */
  claimWindow?: number | undefined
  /** The longest TTL that a server may have forgotten when it comes back: 60 000. Given, it bounds every `ttl` of this client. */
  maxTtl?: number | undefined
  /**
   * true: a server that came back has no vote until each lock that it may have forgotten has ended; false: it has one at once. By default
   * a quorum is guarded against a minority that restarts, and a single server is not.
   */
  restartGuard?: boolean | undefined
  /** How many replicas must have a lock, or its extension, before it counts: 0. With one server only. */
  confirmReplicas?: number | undefined
  /** How long the servers remember the fence of a lock beyond its TTL, which is how far their clocks may be set back. Default 1 h; from `maxTtl` to 24 h. */
  keepFence?: number | undefined
  /**
   * The certificates to trust instead of the system's (with `rediss://`): the path of a PEM file, or its text. An authority's, or a
   * server's own.
   */
  caFile?: string | Uint8Array | undefined
  /** The client's certificate (with `clientKey`): the path of a PEM file, or its text. */
  clientCert?: string | Uint8Array | undefined
  /** The client's private key (with `clientCert`): the path of a PEM file, or its text. One text may hold both. */
  clientKey?: string | Uint8Array | undefined
}

/** Options of one try. All durations are milliseconds. */
export interface TryLockOptions {
  /** How long the servers keep the lock without renewal. At least twice `serverTimeout`; parts of a millisecond are cut off. */
  ttl?: number | undefined
  /** Renew the lease at every third of its TTL, on a thread of its own: true. */
  renew?: boolean | undefined
  /** Renewal stops this long after the grant, and the lease is lost: no limit. */
  maxHold?: number | undefined
  /** A text for people, at most 256 bytes: shown in errors and events. */
  label?: string | undefined
  /** Ends the attempt when it aborts, and undoes it. It has nothing to do with the lease that was granted. */
  signal?: AbortSignal | undefined
}

/** Options of one acquire. */
export interface LockOptions extends TryLockOptions {
  /**
   * How long the whole call may take: 0 tries once, Infinity (the default) sets no limit. `Promise.race` with a timer is none: the lock
   * still comes, and is held for nobody.
   */
  wait?: number | undefined
}

/** Options of a wait. */
export interface WaitOptions {
  /** Ends the wait when it aborts, and undoes it. */
  signal?: AbortSignal | undefined
}

/** Options of {@link Client.close}. */
export interface CloseOptions {
  /** How long to wait for the holders to finish, in milliseconds: 0. */
  drain?: number | undefined
}

/** What one server answered to {@link Client.ping}. */
export interface ServerState {
  /** `host:port` or the socket's path; never the password. */
  address: string
  /** Whether it answered. */
  up: boolean
  /** Milliseconds of the round trip, if it answered. */
  roundTrip?: number
  /** Why it did not answer, if it did not. */
  cause?: string
  /** What it is, if it says so. A replica takes no lock. */
  role?: 'primary' | 'replica' | 'loading'
  /** For so many milliseconds it makes no majority with others, or gives no new lock: it came back lately, perhaps without its locks. */
  guarded?: number
}

/**
 * Its servers, and the entry to every verb. One client serves the whole process; it does not keep the process alive,
 * only a call that somebody waits for does.
 */
export class Client implements AsyncDisposable {
  /**
   * One URL: one server (`redis://`, `rediss://`, `valkey://`, `unix://`). Several: a quorum of independent servers.
   * Connects at the first call.
   * @throws {QuorlockError} QUORLOCK_INVALID
   */
  constructor(urls: string | URL | readonly (string | URL)[], options?: ClientOptions)

  /**
   * Takes the lock, waiting as `wait` says.
   *
   * Rejects with QUORLOCK_BUSY if others held it for the whole wait, QUORLOCK_UNAVAILABLE if too few servers answered
   * usefully, QUORLOCK_REFUSED if they said no for good, QUORLOCK_INVALID before anything is sent, QUORLOCK_CLOSED, and
   * with an AbortError (`cause`: the signal's reason) when `signal` aborts; a grant that was on its way then is undone.
   */
  acquire(name: string, options?: LockOptions): Promise<Lease>

  /** Tries once; null if others hold it. Otherwise as {@link Client.acquire}. */
  tryAcquire(name: string, options?: TryLockOptions): Promise<Lease | null>

  /**
   * Takes the lock as {@link Client.acquire} does, runs `body`, releases the lock, and gives what the body gave.
   *
   * The body is always waited for: give it `lease.signal` to stop it at a loss. If the lease was lost before the end,
   * this rejects with QUORLOCK_LOST, whose `result` is what the body gave. What the body throws comes out as it is; a loss
   * becomes its `cause` if it has none.
   *
   * A body that waits for a lock that it holds itself waits in vain. If somebody listens to the channel `quorlock:warn`, a warning says
   * so when such a wait begins.
   */
  withLock<T>(name: string, body: (lease: Lease) => T | PromiseLike<T>): Promise<T>
  withLock<T>(name: string, options: LockOptions | undefined, body: (lease: Lease) => T | PromiseLike<T>): Promise<T>

  /**
   * Takes several locks together: all of them or none, however others order the same names. The lease has one fence for all, and is lost
   * with the first of them: release it then, too, for the sake of the others. Rejects as {@link Client.acquire}.
   */
  acquireAll(names: readonly string[], options?: LockOptions): Promise<Lease>

  /** Tries once; null if others hold one of them, and then none is taken. Otherwise as {@link Client.acquireAll}. */
  tryAcquireAll(names: readonly string[], options?: TryLockOptions): Promise<Lease | null>

  /** Takes the locks as {@link Client.acquireAll} does, and goes on as {@link Client.withLock}. */
  withLockAll<T>(names: readonly string[], body: (lease: Lease) => T | PromiseLike<T>): Promise<T>
  withLockAll<T>(
    names: readonly string[],
    options: LockOptions | undefined,
    body: (lease: Lease) => T | PromiseLike<T>,
  ): Promise<T>

  /**
   * A semaphore: so many permits, of which each lease takes one, or `n`. Each caller is let in by the number of permits that it gives
   * itself. Sends nothing yet.
   * @throws {QuorlockError} QUORLOCK_INVALID: also on a client of several servers, where too many would be let in
   */
  semaphore(name: string, permits: number, options?: SemaphoreOptions): Semaphore

  /**
   * A readers-writer lock: many readers at once, or one writer. It has nothing to do with the lock of the same name. Sends nothing
   * yet. @throws {QuorlockError} QUORLOCK_INVALID
   */
  rwLock(name: string): RwLock

  /**
   * An election. It is the lock of the same name: {@link Client.inspect} shows its leader, {@link Client.breakLock} deposes it. Sends
   * nothing yet. @throws {QuorlockError} QUORLOCK_INVALID
   */
  election(name: string, options?: ElectionOptions): Election

  /**
   * Runs a job once, however many start it: runs `body`, or gives what it gave before, to whomever. The same as
   * {@link RunOnce.run}; `signal` ends the wait for a worker that runs it now.
   */
  runOnce<T>(name: string, options: RunOnceOptions & WaitOptions, body: JobBody<T>): Promise<JobResult<T> | null>

  /** The job itself, to run it, to ask for its result, or to forget that. Sends nothing yet. @throws {QuorlockError} QUORLOCK_INVALID */
  runOnce(name: string, options: RunOnceOptions): RunOnce

  /** Each server's state, after at most `timeout` milliseconds: a readiness probe. Rejects only when the client is closed. */
  ping(timeout: number): Promise<ServerState[]>

  /**
   * Who holds a lock, for how long, and how many wait. Changes nothing. Rejects with QUORLOCK_UNAVAILABLE, _REFUSED, _INVALID or
   * _CLOSED.
   */
  inspect(name: string): Promise<LockInfo>

  /**
   * Frees what has this name, whoever holds it, and hands it to those who wait: the lock, all permits of the semaphore, the
   * readers-writer lock. Gives a new fencing token: above that of every lease so far, and below that of every later one. The
   * holder's lease is lost at its next renewal. Rejects with QUORLOCK_UNAVAILABLE
   * (`outcome` says whether it may have happened), _REFUSED, _INVALID or _CLOSED.
   */
  breakLock(name: string): Promise<number>

  /**
   * Takes over the lease that {@link Lease.export} gave away, with its fence, TTL, renewal and label. The client must have the same
   * servers and prefix. Rejects with QUORLOCK_LOST (it has run out, was adopted before, or the lock was taken away), _UNAVAILABLE
   * (what was taken over is freed), _REFUSED, _INVALID or _CLOSED.
   */
  adopt(exported: string): Promise<Lease>

  /** Atomic updates of values, on a client of one server: on one of several, each rejects with QUORLOCK_INVALID. */
  atomic(): Atomic

  /**
   * A rate limit that everybody who uses the name shares; all should give the same rate: each decides by its own. Sends
   * nothing yet. @throws {QuorlockError} QUORLOCK_INVALID
   */
  rateLimit(name: string, rate: RateOptions): RateLimit

  /**
   * Counters and histograms of this client in this process, without a command to a server. Names of locks are not told apart, so
   * what a metrics system makes of it is bounded.
   */
  stats(): Stats

  /**
   * `stats` as the text of a `/metrics` page. Each sample gets these labels: `{ worker: process.pid }` tells the workers behind one port
   * apart. Throws QUORLOCK_INVALID for the name of a label that Prometheus does not take, or that a metric has already.
   */
  prometheus(labels?: Record<string, string | number>): string

  /**
   * Refuses new calls, ends waits (QUORLOCK_CLOSED), waits up to `drain` for holders, signals the loss to those left, and
   * releases their locks.
   */
  close(options?: CloseOptions): Promise<void>

  /** `close()`, for `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void>
}

/** Who holds a lock, as far as it is known: another library, or a client that died more than a day ago, left only the label. */
export interface Holder {
  /** The name of its machine (of its container). */
  host?: string
  /** Its process id there. */
  pid?: number
  /** `rust`, `python`, `node`, `c`. */
  language?: string
  /** The version of quorlock that it uses. */
  version?: string
  /** When its client came into use, by its own clock. */
  since?: Date
  /** The label of the lock. */
  label?: string
}

/** A lock as the servers see it, for people: it may have changed when you read this. */
export interface LockInfo {
  /** Whether somebody holds it: on a quorum, the same owner on a majority of the servers. */
  held: boolean
  /** For how many milliseconds they will keep it, if it is not renewed; 0 if it is not held. */
  remaining: number
  /** Who holds it; null if nobody does. */
  holder: Holder | null
  /** How many stand in its queue, in all processes; those who can only poll do not. */
  waiters: number
  /** The largest fencing token given out so far; null if the servers remember none. */
  fence: number | null
}

/** How often something took how long. */
export interface Histogram {
  /** The upper bounds of all counts but the last, in milliseconds. */
  bounds: number[]
  /** How often it took at most as long as the bound of the same place, and longer than the one before. */
  counts: number[]
  /** How often in all. */
  count: number
  /** How many milliseconds in all. */
  sum: number
}

/** How one server has answered. */
export interface ServerStats {
  /** `host:port` or the socket's path; never the password. */
  address: string
  /** Questions that calls, waits and renewals had for it. */
  calls: number
  /** Those without a useful answer: it was down, silent or too slow, or it refused. */
  failures: number
}

/** What a client has done so far in this process. All but `waiting` and `holding` only grow. */
export interface Stats {
  /** Acquires under way now. */
  waiting: number
  /** Leases held now. */
  holding: number
  /** How often acquires have asked the servers for a lock. */
  attempts: number
  /** Acquires that gave a lease. */
  acquired: number
  /** Acquires that others made wait for too long: `tryAcquire` without success, too. */
  busy: number
  /** Acquires that too few servers answered. */
  unavailable: number
  /** Acquires that the servers refused for good. */
  refused: number
  /** Acquires that ended otherwise: aborted, or the client was closed. */
  cancelled: number
  /** Leases that were released. */
  released: number
  /** Leases that were garbage-collected unreleased. */
  abandoned: number
  /** Leases that were lost, by reason. */
  lost: Record<LostReason, number>
  /** How long acquires took, whatever their end. */
  wait: Histogram
  /** How long leases were held, whatever their end. */
  hold: Histogram
  /** Each server, in the order of the URLs. */
  servers: ServerStats[]
}

/** Why a lease was lost: its deadline passed, others have it, `maxHold` is over, or the client was closed. */
export type LostReason = 'expired' | 'taken' | 'max_hold' | 'closed'

/**
 * A lock that is held, until it is released or lost. One that is forgotten is no longer renewed, and ends with its TTL.
 * Only a client makes leases.
 */
export class Lease implements AsyncDisposable {
  private constructor()

  /** The lock's name; of several the first. */
  readonly name: string

  /** The names of all its locks, in the order in which they were given. */
  readonly names: string[]

  /** The fencing token: larger than that of every earlier lease of the name. A store that refuses smaller ones is safe. */
  readonly fence: number

  /** Whether it is still held, by the local clock. Free. */
  readonly held: boolean

  /** Milliseconds for which it may still be relied on, by the local clock; 0 once it is released or lost. Free. */
  readonly remaining: number

  /** Why it was lost, if it was. */
  readonly lostReason: LostReason | undefined

  /**
   * Aborts with a QuorlockError when the lease is lost; never after its release. Asked for after the loss, it is aborted already.
   * A blocked event loop delays the event: `remaining` and `ensureHeld()` know before. The signal does not keep the lease: one that is forgotten aborts it too.
   */
  readonly signal: AbortSignal

  /** @throws {QuorlockError} QUORLOCK_LOST, or QUORLOCK_CLOSED if it was released. Local and free. */
  ensureHeld(): void

  /** Asks the servers whether it is still ours; prolongs nothing. Rejects with QUORLOCK_LOST, _UNAVAILABLE or _CLOSED. */
  confirm(): Promise<void>

  /**
   * Sets the remaining time to `ttl` (by default the lease's own), counted from now; gives the new remaining, in
   * milliseconds. Rejects with QUORLOCK_LOST, _UNAVAILABLE, _INVALID or _CLOSED.
   */
  extend(ttl?: number): Promise<number>

  /** True; false if it was released before. Rejects with QUORLOCK_LOST if it was lost, and then touches nobody's lock. */
  release(): Promise<boolean>

  /**
   * Gives the held lease away, with its fence, to whoever calls {@link Client.adopt} with the text that this gives, in another
   * process or language. It is confirmed for a whole TTL first: so long there is time to adopt it. From here on nothing renews it,
   * and here it is no longer held. The text is a secret, and can be adopted once. Rejects with QUORLOCK_LOST, _UNAVAILABLE (the
   * lease goes on here) or _CLOSED.
   */
  export(): Promise<string>

  /**
   * Makes a writer a reader, without letting another writer in between: gives the reader's lease, and this one ends. Rejects
   * with QUORLOCK_LOST, _UNAVAILABLE (the lock is released then, or this lease goes on if it is still held), _INVALID if it is no
   * lease for writing, or _CLOSED.
   */
  downgrade(): Promise<Lease>

  /** `release()`, for `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void>
}

/** What can be taken, any number of times: a permit, or a readers-writer lock for reading or for writing. Holds nothing itself. */
export class Lock {
  /** Only a client makes them. */
  protected constructor()

  /** The name. */
  readonly name: string

  /** As {@link Client.acquire}. */
  acquire(options?: LockOptions): Promise<Lease>

  /** As {@link Client.tryAcquire}. */
  tryAcquire(options?: TryLockOptions): Promise<Lease | null>

  /** As {@link Client.withLock}. */
  withLock<T>(body: (lease: Lease) => T | PromiseLike<T>): Promise<T>
  withLock<T>(options: LockOptions | undefined, body: (lease: Lease) => T | PromiseLike<T>): Promise<T>
}

/** Options of {@link Client.semaphore}. */
export interface SemaphoreOptions {
  /** How many permits each lease takes, all of them or none, in its turn: 1. At most 1000. */
  n?: number | undefined
}

/**
 * So many permits, from {@link Client.semaphore}: to take it is to take a permit, or `n` of them. What a holder had that has died
 * returns at its TTL. Those who wait are served in order.
 */
export class Semaphore extends Lock {
  private constructor()

  /** How many permits nobody has now. Those who wait for them come first. Rejects with QUORLOCK_UNAVAILABLE, _REFUSED or _CLOSED. */
  available(): Promise<number>

  /** Who holds permits now, each once, with the labels that these were given. Rejects as {@link Semaphore.available}. */
  holders(): Promise<Holder[]>
}

/**
 * Many readers, or one writer: {@link Client.rwLock}. Both wait in one queue, so neither starves. The fence rises with each
 * writer; readers have that of the last one.
 */
export interface RwLock {
  /** The name. */
  readonly name: string
  /** To take it for reading, beside other readers. */
  readonly read: Lock
  /** To take it for writing, alone. See {@link Lease.downgrade}. */
  readonly write: Lock
}

/** Options of {@link Client.election}. All durations are milliseconds. */
export interface ElectionOptions {
  /** How long a leader leads without renewal. See {@link TryLockOptions.ttl}. */
  ttl?: number | undefined
  /** How long a campaign may take. See {@link LockOptions.wait}. */
  wait?: number | undefined
  /** Renew the leader's lease: true. See {@link TryLockOptions.renew}. */
  renew?: boolean | undefined
  /** What others are told of this candidate when it leads: `holder.label`. */
  label?: string | undefined
  /** After a leader was lost, rather than resigned, nobody leads for this long: time for what it had begun to end. 0. */
  lockDelay?: number | undefined
}

/**
 * An election, from {@link Client.election}: who holds its lease leads. The lease's fence is the term, which rises; its loss
 * is the demotion; to release it is to resign, and the next candidate leads at once.
 */
export class Election {
  private constructor()

  /** The name. */
  readonly name: string

  /** Waits until we lead, in order of the candidates' arrival. Rejects as {@link Client.acquire}. */
  campaign(options?: WaitOptions): Promise<Lease>

  /**
   * Runs `body` whenever we lead, until a term ends with its body: then we resign, and this gives what the body gave, or rejects
   * with what it threw. After a loss we campaign again, through outages, too: what the body gives then is void, and so is an error
   * that tells of the loss (QUORLOCK_LOST, QUORLOCK_STALE, an AbortError). Any other error of the body comes out, then as well.
   *
   * The body is always waited for: give it `lease.signal` to stop it at a loss. `signal` ends the campaigns, with an AbortError;
   * to end the body as well, give it that too. Rejects with QUORLOCK_REFUSED or _CLOSED when no waiting helps.
   */
  run<T>(body: (lease: Lease) => T | PromiseLike<T>, options?: WaitOptions): Promise<T>

  /** Who leads now (`fence` is the term); null if nobody does, also during the lock delay. Rejects as {@link Client.inspect}. */
  leader(): Promise<LockInfo | null>

  /**
   * The leader of the moment, then each new one; null when nobody leads. It looks once a second, and through outages: a term that
   * ends within a second may be missed. Only a loop that waits for the next one keeps the process alive. The loop ends when `signal`
   * aborts, without an error; it rejects with QUORLOCK_REFUSED or _CLOSED.
   */
  watch(options?: WaitOptions): AsyncGenerator<LockInfo | null, void, void>
}

/** Options of {@link Client.runOnce}. All durations are milliseconds. */
export interface RunOnceOptions {
  /** How long the result is kept, and so the job not run again. 0: it only never runs twice at a time. */
  keep: number
  /** How long a worker keeps the job without renewal. See {@link TryLockOptions.ttl}. */
  ttl?: number | undefined
  /** How long to wait for a worker that runs it now: no limit; 0 not to. */
  wait?: number | undefined
  /** When this wait is over, reject with QUORLOCK_BUSY (`raise`), or leave the job to the others and give null (`skip`): `raise`. */
  busy?: 'raise' | 'skip' | undefined
  /** A worker that runs it for longer hangs: it loses the job, and the next one runs it. No limit. See {@link TryLockOptions.maxHold}. */
  maxHold?: number | undefined
  /**
   * It is begun so many times without an end, be it that it fails or that it kills its worker. Then nobody runs it for as long as its
   * result would be kept, or until {@link RunOnce.forget}: callers get QUORLOCK_REFUSED. No limit.
   */
  maxAttempts?: number | undefined
  /** See {@link TryLockOptions.label}. */
  label?: string | undefined
  /** After a failure or a crash nobody runs it for this long: 0. */
  retryAfter?: number | undefined
  /** It counts as running for this long, however soon it ends: for schedulers whose clocks differ. 0. */
  atLeastFor?: number | undefined
}

/** A job: gives its result, or nothing. */
export type JobBody<T = Bytes | null | void> = (lease: Lease) => T | PromiseLike<T>

/** What callers are given of what a job gave: of text and bytes a Buffer, of nothing null, of all else what `JSON.parse` gives. */
export type JobResult<T> = T extends Bytes ? Buffer : T extends null | undefined | void ? null : Parsed<T>

/** A value after its way through JSON: a date is a string, … */
export type Parsed<T> = T extends { toJSON(...args: never[]): infer J } ? J : T extends object ? { [K in keyof T]: Parsed<T[K]> } : T

/** How a call for a job went. */
export interface JobOutcome<T> {
  /** It `ran` now; it had run before, and its result was `kept`; or it was `skipped`, as others run it. */
  how: 'ran' | 'kept' | 'skipped'
  /** What the job gave; null if that was nothing or could not be kept, and if the job was skipped. */
  value: T | null
}

/** A job that runs once, from {@link Client.runOnce}. While it runs it holds the lock of the same name. */
export class RunOnce {
  private constructor()

  /** The name. */
  readonly name: string

  /**
   * Runs `body` if the job is to run now, and gives its result; else gives the result that is kept, after waiting for a worker that
   * runs it now. Null: it gave none. {@link RunOnce.attempt} tells which it was.
   *
   * Whatever the body gives, the job has run. Text and bytes are kept as bytes, any other value as JSON, and all callers are given the
   * same. What JSON cannot say (a bigint, a function, a cycle) and what has more than 64 KiB is not kept, with a warning on the
   * channel `quorlock:warn`: then only the caller who ran the job is given it, and the others null.
   *
   * What the body throws comes out as it is, and the job has failed: another may run it. Rejects with QUORLOCK_BUSY if it runs
   * elsewhere, or has failed a moment ago, and `wait` is over; with QUORLOCK_REFUSED also if it was begun `maxAttempts` times; with
   * QUORLOCK_LOST if the lease was lost before the servers knew of the end: the job may run again; else as {@link Client.acquire}.
   */
  run<T>(body: JobBody<T>, options?: WaitOptions): Promise<JobResult<T> | null>

  /** As {@link RunOnce.run}, and tells how it went. */
  attempt<T>(body: JobBody<T>, options?: WaitOptions): Promise<JobOutcome<JobResult<T>>>

  /**
   * The result that is kept, null if the job gave none; undefined if it has not run. Say of which type it is if that is no Buffer. Rejects
   * with QUORLOCK_UNAVAILABLE, _REFUSED or _CLOSED.
   */
  result<T = Buffer>(): Promise<T | null | undefined>

  /** Forgets that it has run, and how often it was begun, so that it runs again. What runs now goes on. Rejects as {@link RunOnce.result}. */
  forget(): Promise<void>
}

/** Text, which is written as UTF-8, or bytes. */
export type Bytes = string | Uint8Array

/** A word of a command, or an argument of a script: numbers are written in decimal. */
export type Word = Bytes | number | bigint

/** What a server answered: integers are numbers, beyond the safe ones bigints; a map is an array of keys and values in turn. */
export type Reply = null | number | bigint | Buffer | Reply[]

/** Several of something, at once or one after another. */
export type Items<T> = Iterable<T> | AsyncIterable<T>

/** What a value of each kind may be replaced with. A string is given whole, or in pieces to be put together. */
export interface Content {
  string: Bytes | Items<Bytes>
  list: Items<Bytes>
  set: Items<Bytes>
  /** A Map has such pairs. */
  hash: Items<readonly [field: Bytes, value: Bytes]> | { readonly [field: string]: Bytes }
  /** A Map has such pairs. */
  sorted_set: Items<readonly [member: Bytes, score: number]> | { readonly [member: string]: number }
}

/** Options of a write. */
export interface WriteOptions {
  /** How long the key is to live, in milliseconds: as long as it has now. */
  ttl?: number | undefined
}

/** Options of {@link Atomic.incrementIfAtMost}. */
export interface CounterOptions {
  /** What a counter has that is not there yet: the same call makes it. Without this it must be there. */
  start?: bigint | number | undefined
  /** How long the counter is to live if this call makes it, in milliseconds: for good. Only with `start`. */
  ttl?: number | undefined
}

/** Options of {@link Atomic.decrementIfAtLeast}. */
export interface DecrementOptions extends CounterOptions {
  /** At least so much is left: 0. */
  floor?: bigint | number | undefined
}

/** Options of {@link Atomic.transaction}. */
export interface TransactionOptions {
  /** How many attempts there may be, at least 1: 100. */
  maxAttempts?: number | undefined
  /** No attempt begins later than this after the first, in milliseconds: 10 000. */
  wait?: number | undefined
}

/** Options of {@link Atomic.replace}. */
export interface ReplaceOptions extends WriteOptions {
  /** Is given the number of items so far (of a string: bytes) after each batch, and waited for. */
  progress?: ((count: number) => unknown) | undefined
}

/**
 * Atomic updates of values on the client's one server. Keys are the data's own, without the client's prefix.
 *
 * Each verb happens once or not at all, and is never sent twice. It rejects with QUORLOCK_UNAVAILABLE if no usable answer came
 * within `serverTimeout` (`outcome` says whether it was applied: `not applied` or `unknown`), QUORLOCK_REFUSED if the
 * server said no for good (rights, a key of another type; nothing was changed), QUORLOCK_INVALID before anything is sent
 * (or if a cluster keeps the keys in different slots), and QUORLOCK_CLOSED.
 *
 * 64-bit integers come as bigints, exact; they are given as bigints or as safe integers.
 */
export class Atomic {
  private constructor()

  /**
   * Sets the value if it is `expected`, byte for byte, and says whether it did: nobody else changes it in between. `null`
   * is absent: as `expected` the key is made unless it exists, as `value` it is deleted.
   */
  compareAndSet(key: string, expected: Bytes | null, value: Bytes | null, options?: WriteOptions): Promise<boolean>

  /**
   * Takes `n` from the counter if at least `floor` (0) is left, and gives what is left; null if it would be less: the
   * counter never falls below the floor this way, and is exact. Rejects with QUORLOCK_REFUSED if the key does not exist and no
   * `start` is given, or if it holds no 64-bit integer: the message says which.
   */
  decrementIfAtLeast(key: string, n: bigint | number, options?: DecrementOptions): Promise<bigint | null>

  /**
   * Adds `n` to the counter if that gives at most `ceiling`, and gives the new value; null if it would be more: the counter
   * never rises above the ceiling this way, and is exact. So many a day: `start: 0`, a `ttl`, and the day in the key. Rejects as
   * {@link Atomic.decrementIfAtLeast}.
   */
  incrementIfAtMost(key: string, n: bigint | number, ceiling: bigint | number, options?: CounterOptions): Promise<bigint | null>

  /**
   * Moves `amount` (at least 1) from one counter to another, and gives what both hold; null if `from` has less: no unit is
   * ever made or lost. Rejects as {@link Atomic.decrementIfAtLeast}, also if `to` would exceed 64 bits.
   */
  transfer(from: string, to: string, amount: bigint | number): Promise<{ from: bigint; to: bigint } | null>

  /**
   * Runs `body`, which reads and queues commands, then all of these at once, and gives what the body gave: they run only if
   * none of `keys` has changed since the attempt began, else the body is run again.
   *
   * What the body throws comes out, and nothing is written; nor if it queues nothing. Rejects with QUORLOCK_CONFLICT
   * (`attempts`) when attempts or time are spent: nothing was written. QUORLOCK_REFUSED with the outcome `partly applied`: a
   * queued command has failed (wrong type) where others have not.
   */
  transaction<T>(
    keys: readonly string[],
    body: (tx: Transaction) => T | PromiseLike<T>,
    options?: TransactionOptions,
  ): Promise<T>

  /**
   * Replaces the whole value, and gives the number of items (of a string: bytes): others see the old value or the new one,
   * never a part. No items: the key is deleted.
   *
   * What the items or `progress` throw comes out, and the key keeps its value, as it does if the process dies on the way.
   * Rejects with QUORLOCK_REFUSED if the key holds a value of another kind, with QUORLOCK_UNAVAILABLE also if a batch took
   * longer than a minute to come.
   */
  replace<K extends keyof Content>(key: string, kind: K, items: Content[K], options?: ReplaceOptions): Promise<number>

  /**
   * Sets the value, unless a larger fencing token was seen for the key: a holder that was paused past its lease cannot
   * overwrite what a later one has written this way. Then it rejects with QUORLOCK_STALE (`currentFence`). The largest
   * token is kept beside the value, at `{KEY}:fence`.
   */
  fencedSet(key: string, value: Bytes, fence: number, options?: WriteOptions): Promise<void>

  /**
   * Runs a Lua script on `keys` (KEYS) and `args` (ARGV), unless a larger fencing token was seen for the first key, as
   * {@link Atomic.fencedSet}; gives its result. A Lua number is a double: return a larger integer as text.
   * QUORLOCK_REFUSED with the outcome `unknown`: the script has failed, and what it had done before stays done.
   */
  fencedUpdate(keys: readonly string[], fence: number, script: string, args?: readonly Word[]): Promise<Reply>
}

/** A transaction as its body sees it: {@link Atomic.transaction}. Of no more use after the body has ended. */
export class Transaction {
  private constructor()

  /** Which attempt this is, from 1. */
  readonly attempt: number

  /** The string at `key` now; null if there is none. Rejects as {@link Atomic} says. */
  get(key: string): Promise<Buffer | null>

  /** Runs a command that only reads, such as `('HGETALL', key)`; any other is QUORLOCK_INVALID. */
  read(...command: Word[]): Promise<Reply>

  /** Adds a command to those that run at the end. Sends nothing. @throws {QuorlockError} QUORLOCK_INVALID */
  queue(...command: Word[]): void
}

/**
 * Checks fencing tokens in this process, for what it guards in memory or behind it. It remembers the largest token of at most
 * `capacity` resources; one that it has forgotten, or does not know, must have at least the largest token of those that it has
 * forgotten: a late holder is refused rather than let in.
 */
export class FenceGate {
  /** @throws {QuorlockError} QUORLOCK_INVALID */
  constructor(capacity: number)

  /**
   * Lets a token pass that is not below the largest one seen for the resource.
   * @throws {QuorlockError} QUORLOCK_STALE (`currentFence`); QUORLOCK_INVALID
   */
  admit(resource: string, fence: number): void
}

/**
 * For tests: the server that clients of this process reach as `memory://NAME`, and faults to order for it. It is there until the process
 * ends, with or without this object. A wrong argument throws QUORLOCK_INVALID.
 */
export class MemoryServer {
  /** By its name, or its URL. */
  constructor(name: string | URL)

  /** What to give a client. */
  readonly url: string

  /** Lets what is held under this name run out now. Its leases are lost when this returns, unless a quorum has them. */
  expire(name: string): void

  /** From now on it reads nothing and answers nothing. Its clock goes on. */
  freeze(): void

  /** It goes on, with what was sent meanwhile. */
  thaw(): void

  /** The next so many calls are run, but their connection breaks in place of the answer. 0 ends that. */
  dropAnswers(count: number): void

  /** Locks, results and rate limits age by so many milliseconds. Holders do not know until they ask. */
  clockForward(by: number): void

  /** Sets its clock back by so many milliseconds. */
  clockBack(by: number): void

  /** Makes it as new: no keys, no faults, the right time. Leases are lost as by {@link MemoryServer.expire}. */
  reset(): void
}

/** How many tokens there are in a time: {@link Client.rateLimit}. */
export interface RateOptions {
  /** So many tokens come back, evenly, … With 0 there are none, and every take is refused. */
  limit: number
  /** … in this many milliseconds. */
  per: number
  /**
   * So many can be taken at once after a rest: as many as `limit`. So up to `burst + limit` are given in the first `per` after a rest:
   * see `strict`.
   */
  burst?: number | undefined
  /**
   * The client takes up to so many from the servers in one call (1), and decides its next calls by what it has left, without a
   * command. What it has left counts as used, so never more are used than the limit allows; but each client may use up to
   * `batch - 1` of them later, beside a burst.
   */
  batch?: number | undefined
  /**
   * In no time of the length `per`, wherever it begins, are more than `limit` tokens given: false. All of them can be taken at once;
   * then there are none for `per`. It goes with neither `burst` nor `batch`, and does not count what is taken without it.
   */
  strict?: boolean | undefined
}

/** Options of {@link RateLimit.acquire}. */
export interface TakeOptions {
  /** How long the call may wait for the tokens, in milliseconds: 0 tries once, Infinity (the default) sets no limit. */
  wait?: number | undefined
  /** Ends the wait when it aborts. What was reserved is given back. */
  signal?: AbortSignal | undefined
}

/** What a limiter says: look at `allowed`. Times are whole milliseconds, rounded up. */
export interface Decision {
  /** Whether the tokens were taken. Otherwise none was. */
  allowed: boolean
  /** How many could be taken now. */
  remaining: number
  /** If not allowed: when so many will be there, if nobody takes others; of a limit of 0, one period. 0 if allowed. */
  retryAfter: number
  /** When all will be there again, if nobody takes any. */
  fullAfter: number
  /** The limit that was asked; of several that which has the fewest left. */
  limit: number
}

/**
 * A rate limit by its name, from {@link Client.rateLimit}: decided by the servers' clock, one command a server and decision at most.
 * On a quorum a majority decides; what a minority has taken is lost, so it errs on the strict side.
 */
export class RateLimit {
  private constructor()

  /** The name. */
  readonly name: string

  /**
   * Both limits as one, of which tokens are taken in one step: all or none. For one token of this limit `each` (1) are taken of the
   * other. A `batch` is not used. Sends nothing yet.
   * @throws {QuorlockError} QUORLOCK_INVALID: also if the other is of another client, or in it already
   */
  plus(other: RateLimit, each?: number): RateLimit

  /**
   * Takes `n` tokens (1) if so many are there: all or none. 0 are always there. Rejects with QUORLOCK_UNAVAILABLE if too few servers
   * answered usefully (tokens may be gone all the same), QUORLOCK_REFUSED if they said no for good, QUORLOCK_INVALID if `n` is more
   * than can ever be there, and QUORLOCK_CLOSED.
   */
  take(n?: number): Promise<Decision>

  /**
   * Takes `n` tokens (1) as soon as so many are there, in the order of the calls, among all processes. Goes on through outages for as
   * long as it may wait. Rejects as {@link RateLimit.take}; with QUORLOCK_BUSY, at once, if they will not be there before `wait` is
   * over; and with an AbortError (`cause`: the signal's reason) when `signal` aborts.
   */
  acquire(n?: number, options?: TakeOptions): Promise<Decision>

  /** Gives back `n` tokens (1) that were taken and not used. Rejects as {@link RateLimit.take}. */
  giveBack(n?: number): Promise<void>

  /** What {@link RateLimit.take} of one token would say, and how many there are. Takes none. Rejects likewise. */
  peek(): Promise<Decision>

  /** Fills it up, for everybody. Rejects as {@link RateLimit.take}. */
  reset(): Promise<void>
}

/** What the caller should do about an error. These strings never change. */
export type QuorlockErrorCode =
  /** Others held the lock for the whole wait: try later. */
  | 'QUORLOCK_BUSY'
  /** The lease is over: stop the protected work. */
  | 'QUORLOCK_LOST'
  /** Too few servers answered usefully in time: retry with back-off. */
  | 'QUORLOCK_UNAVAILABLE'
  /** A store refused our fencing token: stop, a newer holder exists. */
  | 'QUORLOCK_STALE'
  /** A value kept changing: read again, decide again. */
  | 'QUORLOCK_CONFLICT'
  /** The servers said no for good: mend the server or the key. */
  | 'QUORLOCK_REFUSED'
  /** A wrong argument or option; nothing was sent: mend the code. */
  | 'QUORLOCK_INVALID'
  /** The client is closed, or the lease is released: make a new one. */
  | 'QUORLOCK_CLOSED'
  /** A bug of quorlock: report it. */
  | 'QUORLOCK_INTERNAL'

/** What one server said in the last round of a failed call. */
export interface ServerCause {
  /** `host:port` or the socket's path; never the password. */
  address: string
  /** The cause, in words. */
  cause: string
}

/** Every failure of quorlock. Its text, its properties and its JSON contain no password and no token. */
export class QuorlockError extends Error {
  private constructor()

  readonly name: 'QuorlockError'
  readonly code: QuorlockErrorCode
  /** The same in short: `busy`, `lost`, … */
  readonly kind: 'busy' | 'lost' | 'unavailable' | 'stale' | 'conflict' | 'refused' | 'invalid' | 'closed' | 'internal'
  /** The lock's name or the key, if the error is about one (`name` is the class, as with every Error). */
  readonly lockName: string | undefined
  /** What each server said in the last round; empty if none was asked. */
  readonly servers: readonly ServerCause[]
  /** How many rounds were tried. */
  readonly attempts: number
  /** Milliseconds that the call took. */
  readonly elapsed: number
  /** For a write that failed: whether it took effect. */
  readonly outcome: 'not applied' | 'unknown' | 'partly applied' | undefined
  /** For QUORLOCK_STALE: the largest fencing token that the store has seen. */
  readonly currentFence: number | undefined
  /** From `withLock` only: what the body gave although the lease was lost. */
  readonly result?: unknown

  /** The message and all of its properties but `result`: what `JSON.stringify` writes. */
  toJSON(): object
}

/** What is published on the channels `quorlock:debug`, `:info`, `:warn` and `:error` of `node:diagnostics_channel`. */
export interface QuorlockEvent {
  level: 'debug' | 'info' | 'warn' | 'error'
  message: string
  /** `name`, `server`, `reason`, … */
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
 * Throws QUORLOCK_UNAVAILABLE if the system has no thread, descriptor or timer to spare, and QUORLOCK_INVALID if one of quorlock's
 * environment variables has a bad value.
 */
export function releaseOnSignal(): void

/** The version of this package. */
export const version: string
