import { EventEmitter } from 'node:events'

/** A URL, or a `Redis` or `Cluster` of ioredis, whose settings are read: the locks have a connection of their own. */
export type Client = string | URL | { quit(): Promise<unknown> }

/** Those of redlock. */
export interface Settings {
  /** The part of a duration that is set aside for clocks: 0.01. Only that of the constructor counts. */
  readonly driftFactor: number
  /** A call waits for `retryCount * retryDelay` ms; with -1 without a limit. 10. */
  readonly retryCount: number
  /** So often the first waiter looks whether a program with redlock itself has released the lock: 200 ms. */
  readonly retryDelay: number
  /** Has no effect: waiters stand in a queue. */
  readonly retryJitter: number
  /** Only bounds the duration of `using`, which is renewed at every third of that. 500 ms. */
  readonly automaticExtensionThreshold: number
}

/** What the servers have said. */
export interface ExecutionStats {
  readonly membershipSize: number
  readonly quorumSize: number
  /** All that are not known to be against it. */
  readonly votesFor: Set<Client>
  readonly votesAgainst: Map<Client, Error>
}

/** A success has one attempt. A failure has the last state, once for each `retryDelay` that it has waited. */
export interface ExecutionResult {
  attempts: ReadonlyArray<Promise<ExecutionStats>>
}

/** Aborts when the lock is lost; `error` says why. */
export type RedlockAbortSignal = AbortSignal & { error?: Error; readonly fence: number }

/** On one server others hold the lock. */
export class ResourceLockedError extends Error {}

/** A call has failed. Its `cause` is the QuorlockError, which says why. */
export class ExecutionError extends Error {
  constructor(message: string, attempts: ExecutionResult['attempts'])
  readonly attempts: ExecutionResult['attempts']
}

/** Held until `expiration`, by whoever knows `value`. Nothing renews it, and it outlives its process. */
export class Lock {
  constructor(redlock: Redlock, resources: string[], value: string, attempts: ExecutionResult['attempts'], expiration: number)
  readonly redlock: Redlock
  readonly resources: string[]
  readonly value: string
  readonly attempts: ExecutionResult['attempts']
  /** The fencing token; undefined if it was made by its constructor. */
  readonly fence: number | undefined
  expiration: number
  release(): Promise<ExecutionResult>
  extend(duration: number): Promise<Lock>
}

/** In place of redlock 5, with the same keys. When a call fails it emits `error` for each server that was against it. */
export class Redlock extends EventEmitter {
  constructor(clients: Iterable<Client>, settings?: Partial<Settings>)
  readonly clients: Set<Client>
  readonly settings: Settings
  /** Takes all of them for `duration` ms, in order of arrival. */
  acquire(resources: string[], duration: number, settings?: Partial<Settings>): Promise<Lock>
  /** Lets it end `duration` ms from now; the new lock takes the place of this one. */
  extend(existing: Lock, duration: number, settings?: Partial<Settings>): Promise<Lock>
  /** Frees it, and hands it to the first who waits. */
  release(lock: Lock, settings?: Partial<Settings>): Promise<ExecutionResult>
  /** Runs the routine under the lock, which is renewed also while the event loop is blocked. */
  using<T>(resources: string[], duration: number, routine: (signal: RedlockAbortSignal) => Promise<T>): Promise<T>
  using<T>(resources: string[], duration: number, settings: Partial<Settings>, routine: (signal: RedlockAbortSignal) => Promise<T>): Promise<T>
  /** Quits the clients of ioredis. Its own connections keep no process alive. */
  quit(): Promise<void>
}

export default Redlock
