// @ts-check
'use strict'
// `Client.getOrRun`, which is documented in ../index.d.ts. The core decides which caller goes next, and who shares a failure.
const native = require('./native.js')
const { under } = require('./body.js')
const { take } = require('./calls.js')
const { AbortError, SharedFailureError, orThrow } = require('./error.js')
const { Lease, nativeOf, outerOf } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { checkFinished } = require('./unfinished.js')

/** @import { LockOptions } from '../index.js' */
/** @import { Claim } from './nesting.js' */

const { Exclusive: EXCLUSIVE } = native.Mode

/**
 * A call whose first `read` has missed. Its claim refers to the client, which must not be garbage-collected meanwhile. `cause` is the error
 * of another caller's `make`, once that has failed.
 * @typedef {{ name: string, claim: Claim, flight: any, signal: AbortSignal | undefined, within: any, cause?: unknown }} Caller
 */

/** By the ID of their flights. @type {Map<number, Caller>} */
const callers = new Map()

/** @param {unknown} value */
const isHit = (value) => value !== undefined && value !== null

/**
 * @param {number} client the native client's number
 * @param {Claim} claim
 * @param {LockOptions | undefined} options
 * @param {() => unknown} read
 * @param {(lease: Lease) => unknown} make
 */
async function getOrRun(client, claim, options, read, make) {
  const name = check('name', claim.names[0], is.string)
  const { ttl, wait, renew, maxHold, label, signal, within } = checkOptions(options, types.lock)
  check('read', read, is.body)
  check('make', make, is.body)
  nativeOf(within)
  orThrow(native.checkLock(client, EXCLUSIVE, name, 1, 1, ttl, wait, renew, maxHold, label))
  if (signal?.aborted) throw new AbortError(signal)

  const found = await read()
  if (isHit(found)) return found

  const flight = orThrow(native.flight(client, name, ttl, wait, renew, maxHold, label, outerOf(within)))
  if (!within?.names.includes(name)) tellOfOwn(claim, wait)
  const { id } = flight
  const caller = { name, claim, flight, signal, within }
  callers.set(id, caller)
  try {
    return await afterMiss(caller, read, make)
  } finally {
    callers.delete(id)
  }
}

/** @param {Caller} caller @param {() => unknown} read @param {(lease: Lease) => unknown} make */
async function afterMiss(caller, read, make) {
  const { flight, signal } = caller
  for (;;) {
    const step = await take(caller, (/** @type {number} */ number) => flight.next(number, signal !== undefined), signal)
    if (step instanceof native.Lease) return await readOrMake(new Lease(step, caller.name, caller.within), caller, read, make)
    const found = await read()
    if (isHit(found)) return found
    if (step.failure) throw new SharedFailureError(step.failure, caller.cause)
  }
}

/** @param {Lease} lease @param {Caller} caller @param {() => unknown} read @param {(lease: Lease) => unknown} make */
async function readOrMake(lease, caller, read, make) {
  let isMade = false
  const value = await under(lease, caller.claim, async () => {
    const found = await read()
    if (isHit(found)) return found
    isMade = true
    try {
      return await make(lease)
    } catch (error) {
      share(error, caller)
      throw error
    }
  })
  return isMade ? checkFinished(value) : value
}

/** Passes the error of `make` to the callers that wait for it, unless it only says that this one was cancelled. @param {any} error @param {Caller} caller */
function share(error, { flight, signal }) {
  // axios has a name of its own.
  if (signal?.aborted || error?.name === 'AbortError' || error?.name === 'CanceledError') return
  const hasMessage = typeof error?.message === 'string'
  for (const id of flight.fail(hasMessage ? error.message : `it threw a value of type ${typeof error}`)) {
    const other = callers.get(id)
    if (other !== undefined) other.cause = error
  }
}

module.exports = { getOrRun }
