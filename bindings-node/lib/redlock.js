// @ts-check
'use strict'
// In place of npm's redlock 5. Documented in ../redlock.d.ts.
const { EventEmitter } = require('node:events')
const native = require('./native.js')
const { port, run } = require('./calls.js')
const { invalid, orThrow } = require('./error.js')
const { serversOf } = require('./ioredis.js')
const { Lease } = require('./lease.js')
const { check, checkStrings, is } = require('./options.js')

/** @import { Client, ExecutionStats, RedlockAbortSignal, Settings } from '../redlock.js' */
/** @typedef {Promise<ExecutionStats>[]} Attempts */

const usual = { driftFactor: 0.01, retryCount: 10, retryDelay: 200, retryJitter: 100, automaticExtensionThreshold: 500 }
// redlock has no limit for one call: a server that is late must not look like one that is down.
const serverTimeout = 2000
const year = 365 * 24 * 3600 * 1000

class ResourceLockedError extends Error {
  name = 'ResourceLockedError'
}

class ExecutionError extends Error {
  name = 'ExecutionError'

  /** @param {string} message @param {Attempts} attempts @param {ErrorOptions} [options] */
  constructor(message, attempts, options) {
    super(message, options)
    this.attempts = attempts
  }
}

class Lock {
  /**
   * @param {Redlock} redlock @param {string[]} resources @param {string} value @param {Attempts} attempts @param {number} expiration
   * @param {number} [fence]
   */
  constructor(redlock, resources, value, attempts, expiration, fence) {
    this.redlock = redlock
    this.resources = resources
    this.value = value
    this.attempts = attempts
    this.expiration = expiration
    this.fence = fence
  }

  async release() {
    return await this.redlock.release(this)
  }

  /** @param {number} duration */
  async extend(duration) {
    return await this.redlock.extend(this, duration)
  }
}

/** @param {Settings} base @param {Partial<Settings>} [given] @returns {Settings} */
function merged(base, given) {
  return { ...base, ...Object.fromEntries(Object.entries(given ?? {}).filter(([name, value]) => name in base && typeof value === 'number')) }
}

/** @param {number} duration */
function checkDuration(duration) {
  if (!Number.isInteger(duration)) throw new Error('Duration must be an integer value in milliseconds.')
  if (duration < 1 || !Number.isSafeInteger(duration)) throw invalid('duration', duration, 'must be from 1 ms to 2^53 - 1')
}

/** @type {Map<string, WeakRef<object>>} the native clients by their settings: some programs make a Redlock for each request */
const connected = new Map()

/** @param {string[]} urls @param {object} options @returns {any} */
function connect(urls, options) {
  const key = JSON.stringify([urls, options])
  const client = connected.get(key)?.deref() ?? orThrow(native.connect(port, urls, options))
  connected.set(key, new WeakRef(client))
  return client
}

class Redlock extends EventEmitter {
  #native
  #keyPrefix

  /** @param {Iterable<Client>} clients @param {Partial<Settings>} [settings] @param {object} [scripts] */
  constructor(clients, settings, scripts = {}) {
    super()
    this.on('error', () => {}) // one that nobody listens to must not end the process
    this.clients = new Set(typeof clients === 'string' ? [clients] : clients)
    if (this.clients.size === 0) throw new Error('Redlock must be instantiated with at least one redis client.')
    if (Object.keys(scripts).length > 0) throw invalid('scripts', scripts, 'cannot be changed: those of quorlock keep its queue and its fence')
    this.settings = merged(usual, settings)
    const { urls, keyPrefix, options } = serversOf([...this.clients])
    this.#keyPrefix = keyPrefix
    this.#native = connect(urls, { ...options, exactKeys: true, drift: this.settings.driftFactor, serverTimeout })
  }

  /** @param {string[]} resources @param {number} duration @param {Partial<Settings>} [settings] */
  async acquire(resources, duration, settings) {
    checkDuration(duration)
    const { token, fence, remaining } = await this.#call(resources, settings, 'acquire', duration)
    return new Lock(this, resources, token, this.#attempts(), Date.now() + remaining, fence)
  }

  /** @param {Lock} lock @param {number} duration @param {Partial<Settings>} [settings] */
  async extend(lock, duration, settings) {
    checkDuration(duration)
    const began = Date.now()
    if (lock.expiration < began) throw new ExecutionError('Cannot extend an already-expired lock.', [])
    const remaining = await this.#call(lock.resources, settings, 'extend', lock.value, duration)
    lock.expiration = 0
    return new Lock(this, lock.resources, lock.value, this.#attempts(), began + remaining, lock.fence)
  }

  /** @param {Lock} lock @param {Partial<Settings>} [settings] */
  async release(lock, settings) {
    lock.expiration = 0
    await this.#call(lock.resources, settings, 'release', lock.value)
    return { attempts: this.#attempts() }
  }

  /** @param {string[]} resources @param {number} duration @param {any} settings @param {(signal: RedlockAbortSignal) => unknown} routine */
  async using(resources, duration, settings, routine = settings) {
    checkDuration(duration)
    check('routine', routine, is.function)
    if (merged(this.settings, settings).automaticExtensionThreshold > duration - 100) {
      throw new Error('A lock `duration` must be at least 100ms greater than the `automaticExtensionThreshold` setting.')
    }
    const lease = new Lease(await this.#call(resources, settings, 'lease', duration), resources[0])
    /** @type {RedlockAbortSignal} */
    const signal = Object.assign(lease.signal, { fence: lease.fence })
    const explain = () => (signal.error = this.#translated(signal.reason, resources))
    if (signal.aborted) explain()
    else signal.addEventListener('abort', explain)
    try {
      return await routine(signal)
    } finally {
      await lease.release().catch((error) => {
        // Otherwise the routine had the lock to its end, and the release goes on in the background.
        if (error.kind === 'lost') throw signal.error ?? this.#translated(error, resources)
      })
    }
  }

  async quit() {
    await Promise.all([...this.clients].map((client) => typeof client === 'object' && 'quit' in client && client.quit()))
  }

  /**
   * @param {string[]} resources @param {Partial<Settings> | undefined} settings @param {'acquire' | 'lease' | 'extend' | 'release'} verb
   * @param {unknown[]} args
   */
  async #call(resources, settings, verb, ...args) {
    checkStrings('resources', resources)
    const { retryCount, retryDelay } = merged(this.settings, settings)
    const wait = retryCount === -1 || retryCount * retryDelay > year ? Infinity : retryCount * retryDelay
    const lock = orThrow(this.#native.plainLock([...new Set(resources)].map((name) => this.#keyPrefix + name), wait, retryDelay))
    const began = performance.now()
    try {
      return await run(this, (/** @type {number} */ number) => lock[verb](number, ...args))
    } catch (/** @type {any} */ error) {
      // redlock would have tried once in each retryDelay.
      const retries = Math.floor(Math.min(performance.now() - began, wait) / Math.max(retryDelay, 1))
      throw this.#translated(error, resources, retries)
    }
  }

  /** What redlock would have thrown, and emitted. @param {import('../index.js').QuorlockError} cause @param {string[]} resources */
  #translated(cause, resources, retries = 0) {
    const unapplied = `The operation was applied to: 0 of the ${resources.length} requested resources.`
    const against = new Map()
    for (const [i, client] of [...this.clients].entries()) {
      const server = cause.servers[i]
      if (server?.cause === 'granted' || server?.cause === 'answered') continue
      const locked = server ? server.cause === 'held by others' : ['busy', 'lost'].includes(cause.kind)
      const why = server ? `${server.address}: ${server.cause}` : cause.message
      against.set(client, locked ? new ResourceLockedError(unapplied) : new Error(why))
      if (server?.cause !== 'not answered yet') this.emit('error', against.get(client))
    }
    const attempts = Array(retries + 1).fill(this.#attempts(against)[0])
    return new ExecutionError('The operation was unable to achieve a quorum during its retry window.', attempts, { cause })
  }

  /** One, with what the servers said last. @param {Map<Client, Error>} votesAgainst @returns {Attempts} */
  #attempts(votesAgainst = new Map()) {
    const { size } = this.clients
    const votesFor = new Set([...this.clients].filter((client) => !votesAgainst.has(client)))
    return [Promise.resolve({ membershipSize: size, quorumSize: Math.floor(size / 2) + 1, votesFor, votesAgainst })]
  }
}

Object.defineProperty(exports, '__esModule', { value: true })
exports.default = Redlock
exports.Redlock = Redlock
exports.ExecutionError = ExecutionError
exports.Lock = Lock
exports.ResourceLockedError = ResourceLockedError
