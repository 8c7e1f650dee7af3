// @ts-check
'use strict'
// The calls of redlock 4, on top of the drop-in for redlock 5. Documented in ../redlock.d.ts.
const { checkReadable } = require('./options.js')

/** @typedef {(error: Error | null, value?: any) => void} Callback */
/** @typedef {{ retryCount?: number, retryDelay?: number }} Options */
/**
 * @typedef {object} Core What redlock.js provides.
 * @property {import('../redlock.js').Redlock} redlock
 * @property {(resources: unknown[], settings: object, verb: 'acquire' | 'extend' | 'release', ...args: unknown[]) => Promise<any>} call
 */

class LockError extends Error {
  name = 'LockError'

  /** @param {string} [message] @param {number} [attempts] @param {ErrorOptions} [options] */
  constructor(message, attempts, options) {
    super(message || 'Failed to lock the resource.', options)
    this.attempts = attempts
  }
}

/** Also reports the outcome to a callback, outside the promise chain. @template T @param {Promise<T>} promise @param {unknown} callback */
function nodeify(promise, callback) {
  if (typeof callback === 'function') {
    promise.then(
      (value) => process.nextTick(callback, null, ...(value === undefined ? [] : [value])),
      (error) => process.nextTick(callback, error),
    )
  }
  return promise
}

/** Turns a failed call into a LockError. An invalid argument stays as it is. @param {string} message @returns {(error: any) => never} */
const failWith = (message) => (error) => {
  throw error.name === 'ExecutionError' ? new LockError(message, error.attempts.length, { cause: error.cause }) : error
}

/** @param {Core} core @param {unknown} resource @param {number} ttl @param {Options | undefined} options */
async function acquire({ redlock, call }, resource, ttl, options) {
  checkReadable('options', options)
  const resources = [resource].flat()
  // As in redlock 4, an option of 0 means the constructor's setting.
  const retryCount = options?.retryCount || redlock.settings.retryCount
  const settings = { retryCount, retryDelay: options?.retryDelay || redlock.settings.retryDelay }
  const { token, fence, remaining, watch } = await call(resources, settings, 'acquire', Number(ttl)).catch(
    failWith(`Exceeded ${retryCount} attempts to lock the resource "${resources}".`),
  )
  return { resources, token, fence, watch, expiration: Date.now() + remaining, attemptsRemaining: retryCount - 1 }
}

/** Unlike redlock 5, this updates the lock in place. @param {Core} core @param {any} lock @param {number} ttl */
async function extend({ redlock, call }, lock, ttl) {
  const began = Date.now()
  if (lock.expiration < began) throw new LockError(`Cannot extend lock on resource "${lock.resource}" because the lock has already expired.`, 0)
  const remaining = await call([lock.resource].flat(), {}, 'extend', lock.value, Number(ttl)).catch(
    failWith(`Exceeded ${redlock.settings.retryCount} attempts to lock the resource "${lock.resource}".`),
  )
  lock.expiration = began + remaining
  return lock
}

/** @param {Core} core @param {any} lock */
async function unlock({ call }, lock) {
  lock.expiration = 0
  await call([lock.resource].flat(), {}, 'release', lock.value).catch(
    failWith(`Unable to fully release the lock on resource "${lock.resource}".`),
  )
}

/** @param {() => Promise<any>} take @param {(error: Error) => unknown} [onUnlockError] */
function disposer(take, onUnlockError = () => {}) {
  // A program that calls this has bluebird. Bundlers must not look for it in the others.
  const Bluebird = require('node:module').createRequire(__filename)('bluebird')
  return Bluebird.resolve(take()).disposer((/** @type {any} */ lock) => lock.unlock().catch(onUnlockError))
}

module.exports = { LockError, acquire, disposer, extend, nodeify, unlock }
