import { EventEmitter } from 'node:events'

/**
 * A URL, or an ioredis `Redis` or `Cluster`. Only its settings are used, including `keyPrefix`, because the locks open their own connection.
 *
 * Mocks, node-redis clients and TLS settings that quorlock cannot enforce are rejected with QUORLOCK_INVALID, and several `Cluster` clients cannot
 * form a quorum. A client that OpenTelemetry or Sentry has instrumented is accepted. A subclass or proxy that changes commands is probed before
 * each acquire, with a temporary key and two round trips, and is rejected if it adds a key prefix. A client with `natMap`, a custom connector or an
 * unknown setting is probed too. That setting is ignored, so the announced addresses must be reachable.
 */
type Client = string | URL | { quit(): Promise<unknown> }

/** redlock's settings. */
interface Settings {
  /** The fraction of a duration reserved for clock drift. It applies only in the constructor. Default: 0.01. */
  readonly driftFactor: number
  /** A call waits for `retryCount * retryDelay` ms, or indefinitely with -1. Default: 10. */
  readonly retryCount: number
  /**
   * How often, in ms, the first waiter checks whether a program that uses the original redlock has released the lock. Default:
   * 200.
   */
  readonly retryDelay: number
  /** Lengthens the wait if it exceeds `retryDelay`, by as much as it lengthens redlock's average pause. Default: 100. */
  readonly retryJitter: number
  /** Only sets a lower bound on the duration of `using`, which renews every third of its duration. Default: 500. */
  readonly automaticExtensionThreshold: number
}

/** The servers' votes in one attempt. */
interface ExecutionStats {
  readonly membershipSize: number
  readonly quorumSize: number
  /** The servers that are not known to have voted against. */
  readonly votesFor: Set<Client>
  readonly votesAgainst: Map<Client, Error>
}

/** The attempts of a call. A success has one. A failure repeats its final state once for each `retryDelay` that it waited. */
interface ExecutionResult {
  attempts: ReadonlyArray<Promise<ExecutionStats>>
  /** When the call began, in ms since the epoch, as in `@sesamecare-oss/redlock`. */
  start?: number
}

/** redlock's replacements for its scripts. A subclass can pass the argument on, but the constructor rejects any script that is set. */
type Scripts = { readonly [name in 'acquireScript' | 'extendScript' | 'releaseScript']?: string | ((script: string) => string) }

/** A signal that aborts when the lock is lost, with the reason in `error`. */
type RedlockAbortSignal = AbortSignal & { error?: Error; readonly fence: number }

/** Reports that another client holds the lock on one server. */
declare class ResourceLockedError extends Error {}

/** Reports a failed call. Its `cause` is the underlying QuorlockError. */
declare class ExecutionError extends Error {
  constructor(message: string, attempts: ExecutionResult['attempts'])
  readonly attempts: ExecutionResult['attempts']
}

/**
 * A lock that is held until `expiration` by anyone who knows `value`. It is not renewed, and outlives its process.
 *
 * On a single deployment, it is restored after a restart or a failover while you keep the object that `acquire` or `extend` returned.
 */
declare class Lock {
  constructor(redlock: Redlock, resources: string[], value: string, attempts: ExecutionResult['attempts'], expiration: number)
  readonly redlock: Redlock
  readonly resources: string[]
  readonly value: string
  readonly attempts: ExecutionResult['attempts']
  /** The fencing token, or undefined for a lock that you constructed yourself. */
  readonly fence: number | undefined
  /** When the lock ends, in ms since the epoch. It is at most a year away. */
  expiration: number
  release(): Promise<ExecutionResult>
  extend(duration: number): Promise<Lock>
  /** redlock 4's name for `release`. It rejects with a LockError. */
  unlock(callback?: Callback<void>): Promise<void>
}

/** A Node.js-style callback, which redlock 4's calls accept in addition to returning a promise. */
type Callback<T> = (error: Error | null, value?: T) => void

/** Reports a failed call of redlock 4. Its `cause` is the underlying QuorlockError. */
declare class LockError extends Error {
  constructor(message?: string, attempts?: number)
  readonly attempts: number
}

/** A lock from one of redlock 4's calls. */
interface Lock4 {
  readonly resource: string[]
  readonly value: string
  /** Always 1, because a call waits once. */
  readonly attempts: number
  readonly attemptsRemaining: number
  /** The fencing token. */
  readonly fence: number
  expiration: number
  unlock(callback?: Callback<void>): Promise<void>
  /** Makes the lock expire `ttl` ms from now, and returns this lock. */
  extend(ttl: number, callback?: Callback<Lock4>): Promise<Lock4>
}

/** The calls that only redlock 4 has. Their promises are native and reject with a LockError. They emit `clientError` for each server that fails. */
declare class Redlock4Calls extends EventEmitter {
  static readonly LockError: typeof LockError
  /** Acquires one or more resources for `ttl` ms, in FIFO order. */
  lock(resource: string | string[], ttl: number, callback?: Callback<Lock4>): Promise<Lock4>
  /** Like `lock`, with other retry settings. */
  lockWithOptions(
    resource: string | string[],
    ttl: number,
    options?: Partial<Pick<Settings, 'retryCount' | 'retryDelay'>>,
    callback?: Callback<Lock4>,
  ): Promise<Lock4>
  /** Another name for `lockWithOptions`. */
  acquireWithOptions: Redlock4Calls['lockWithOptions']
  /** Releases the lock and hands it to the first waiter. */
  unlock(lock: Lock4, callback?: Callback<void>): Promise<void>
  /** Returns a disposer for bluebird's `using`. Requires bluebird. */
  disposer(resource: string | string[], ttl: number, onUnlockError?: (error: Error) => unknown): any
}

/** A drop-in replacement for redlock 4 that uses the same keys. `require('quorlock/redlock')` returns this class. */
declare class Redlock4 extends Redlock4Calls {
  constructor(clients: Iterable<Client>, settings?: Partial<Settings>)
  readonly servers: Client[]
  readonly driftFactor: number
  retryCount: number
  retryDelay: number
  retryJitter: number
  /** Another name for `lock`. */
  acquire: Redlock4Calls['lock']
  /** Another name for `unlock`. */
  release: Redlock4Calls['unlock']
  /** Makes the lock expire `ttl` ms from now, and returns the same lock. */
  extend(lock: Lock4, ttl: number, callback?: Callback<Lock4>): Promise<Lock4>
  /** Quits the ioredis clients. An acquire that is granted afterwards releases its lock and fails. */
  quit(callback?: Callback<unknown[]>): Promise<unknown[]>
}

/**
 * A drop-in replacement for redlock 5 that uses the same keys. A failed call emits `error` for each server that voted against it.
 *
 * A call waits once, for `retryCount * retryDelay` ms, and emits nothing if it succeeds. Connection errors have quorlock's wording, with details in
 * `error.cause`. A string in place of the array of resources is rejected. A caller that waits for several resources holds the first ones meanwhile.
 *
 * In an outage, a call retries for about as long as the ioredis client would, or until its own timeout if that is later. By default, that is 10.5 s
 * in ioredis 5 and 73 s in 6, which `commandTimeout` or `maxRetriesPerRequest` changes; `null` means forever. A `Cluster` has 10.5 s, which
 * `maxRetriesPerRequest` in `redisOptions` changes. A URL, or a client without an offline queue, adds no time. The original can wait longer in a
 * stall, with a slow `retryStrategy`, or with several retries.
 *
 * Calls stop retrying when the ioredis client gives up or is closed, which cannot be noticed with a `lazyConnect` client that has not connected. An
 * acquire or extension retries `OOM`, `NOREPLICAS`, `READONLY` and `MISCONF` for 30 s beyond its timeout, because a failover causes those too. That
 * limit does not apply to a release, to a wait without a timeout, or while the other servers can form a majority.
 */
declare class Redlock extends Redlock4Calls {
  constructor(clients: Iterable<Client>, settings?: Partial<Settings>, scripts?: Scripts)
  readonly clients: Set<Client>
  readonly settings: Settings
  /** Acquires all `resources` for `duration` ms, in FIFO order. Rejects with an ExecutionError if that fails. */
  acquire(resources: string[], duration: number, settings?: Partial<Settings>): Promise<Lock>
  /** Makes the lock expire `duration` ms from now, and returns a new Lock that replaces `existing`. */
  extend(existing: Lock, duration: number, settings?: Partial<Settings>): Promise<Lock>
  /** Releases the lock and hands it to the first waiter. */
  release(lock: Lock, settings?: Partial<Settings>): Promise<ExecutionResult>
  /**
   * Runs `routine` under the lock and returns its result. The lock is renewed every third of `duration`, even while the event loop is blocked.
   * The signal aborts when the duration ends without a renewal.
   */
  using<T>(resources: string[], duration: number, routine: (signal: RedlockAbortSignal) => Promise<T>): Promise<T>
  using<T>(resources: string[], duration: number, settings: Partial<Settings>, routine: (signal: RedlockAbortSignal) => Promise<T>): Promise<T>
  /**
   * Quits the ioredis clients. Once all of them are closed, an acquire that is granted releases its lock and fails, so a standby is not elected.
   * Its wait fails at the latest when its turn comes, even with `retryCount: -1`.
   * `release` and `extend` still work. The drop-in's own connections do not keep the process alive.
   */
  quit(): Promise<void>
}

// `require('quorlock/redlock')` is the class of redlock 4, with the exports of redlock 5 as its properties.
declare namespace Redlock4 {
  export { ExecutionError, Lock, LockError, Redlock, Redlock4, ResourceLockedError, Redlock as default }
  export { Callback, Client, ExecutionResult, ExecutionStats, Lock4, RedlockAbortSignal, Settings }
}

export = Redlock4
