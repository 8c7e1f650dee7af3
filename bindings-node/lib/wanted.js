// @ts-check
'use strict'
// `Lease.wanted`, which is documented in ../index.d.ts.
const { watch } = require('./calls.js')
const { QuorlockError, orThrow } = require('./error.js')

/** By native lease, so that one which is never asked pays nothing. @type {WeakMap<object, AbortSignal>} */
const signals = new WeakMap()

/** @param {string} name */
const reasonFor = (name) => new DOMException(`${JSON.stringify(name)} is wanted by a waiter`, 'AbortError')

/**
 * Returns the end of a watch. It must not refer to the lease, which could then never be garbage-collected.
 * @param {AbortController} controller @param {string} name @param {import('node:async_hooks').AsyncResource} context
 * @returns {(failure: object | undefined, isWanted?: boolean) => void}
 */
function aborter(controller, name, context) {
  return (failure, isWanted) => {
    // A signal that can never fire must not stay silent.
    if (failure || isWanted) context.runInAsyncScope(() => controller.abort(failure ? QuorlockError.from(failure) : reasonFor(name)))
  }
}

/** @param {any} lease a native lease @param {string} name @param {import('node:async_hooks').AsyncResource} context that of the listeners */
function wantedSignal(lease, name, context) {
  if (!signals.has(lease)) {
    const controller = new AbortController()
    if (orThrow(lease.isWanted())) controller.abort(reasonFor(name))
    else lease.watchWanted(watch(aborter(controller, name, context)))
    signals.set(lease, controller.signal)
  }
  return signals.get(lease)
}

module.exports = { wantedSignal }
