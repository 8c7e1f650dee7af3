'use strict'
// The calls that run on the core's threads, from here to their promises. A call that somebody waits for keeps the
// process alive; clients, leases and watches do not.
const { setInterval } = require('node:timers')
const native = require('./native.js')
const { AbortError, QuorlockError } = require('./error.js')
const { bodiesAround, isDraining, isUnder } = require('./nesting.js')
const open = require('./open_calls.js')
const { Parked, sweep, unparked } = require('./parked.js')
const { lookForSubscribers } = require('./process.js')

const { Failure: FAILURE, ParkedLease: PARKED_LEASE, Decision: DECISION } = native.Form

// Receives the results of several calls, in the forms of ../src/results.rs. Returns how many calls were under way.
function settle(...results) {
  const underWay = awaited
  for (let at = 0; at < results.length; ) {
    const form = results[at++]
    let value = results[at++]
    if (form === PARKED_LEASE) value = park(value, results[at++], results[at++])
    if (form === DECISION) {
      value = { allowed: value === 1, remaining: results[at++], retryAfter: results[at++], fullAfter: results[at++], limit: results[at++] }
    }
    const call = open.remove(results[at++])
    if (call === undefined) {
      // Its caller left while the result was on its way. A lease that nobody receives is released.
      if (value instanceof Parked || value instanceof native.Lease) value.release(0)
    } else if (form === FAILURE) {
      call.settle(value)
    } else {
      call.settle(undefined, value)
    }
  }
  return underWay
}

const port = native.openPort(settle)

let isSweepDue = false

function park(number, fence, client) {
  if (!isSweepDue) native.awaitSweep(port, watch(onSweepDue))
  isSweepDue = true
  return new Parked(number, fence, client)
}

function onSweepDue() {
  isSweepDue = false
  sweep()
}

// The timer never does anything: it is what Node counts, and costs nothing to count.
const awake = setInterval(() => {}, 0x7fffffff).unref()
let awaited = 0

// One listener for each signal, however many calls it may end: Node warns of a leak at the eleventh.
const ends = new WeakMap() // a signal, and what to do when it is aborted

function onAbort(signal, end) {
  let all = ends.get(signal)
  if (all === undefined) {
    all = { each: new Set(), listener: () => all.each.forEach((end) => end()) }
    ends.set(signal, all)
    signal.addEventListener('abort', all.listener)
  }
  all.each.add(end)
}

function offAbort(signal, end) {
  const all = ends.get(signal)
  all.each.delete(end)
  if (all.each.size > 0) return
  ends.delete(signal)
  signal.removeEventListener('abort', all.listener)
}

class Call {
  number = 0
  #owner // so that it is not collected in the middle of the call
  #begin
  #signal
  #resolve
  #onAbort
  // Only a drain makes a call show that it is a holder's, so an acquire that began before it must ask again, from these bodies.
  #unidentifiedBodies

  constructor(owner, begin, signal, resolve) {
    this.#owner = owner
    this.#begin = begin
    this.#signal = signal
    this.#resolve = resolve
  }

  start(bodies, acquires) {
    if (acquires && !isDraining()) this.#unidentifiedBodies = bodies
    if (awaited++ === 0) awake.ref()
    const number = open.add(this)
    try {
      const attempt = start(this.#begin, number, bodies)
      if (this.#signal !== undefined) this.#endOnAbort(attempt)
    } catch (failure) {
      open.remove(number).settle(failure)
    }
  }

  #endOnAbort(attempt) {
    this.#onAbort = () => {
      attempt.cancel()
      open.remove(this.number).settle({ code: 'ABORT_ERR' })
    }
    onAbort(this.#signal, this.#onAbort)
  }

  settle(failure, value) {
    if (--awaited === 0) awake.unref()
    if (this.#onAbort !== undefined) offAbort(this.#signal, this.#onAbort)
    this.#resolve(failure === undefined ? value : this.#fail(failure))
  }

  async #fail(failure) {
    // After two steps the caller's promise waits for this one, so that the error's stack shows who called.
    await undefined
    await undefined
    const bodies = this.#unidentifiedBodies
    if (failure.code === 'QUORLOCK_CLOSED' && isDraining() && isUnder(bodies)) return await run(this.#owner, this.#begin, this.#signal, false, bodies)
    throw failure.code === 'ABORT_ERR' ? new AbortError(this.#signal) : QuorlockError.from(failure)
  }
}

// Bun and Deno have no such loop, and Electron runs it inside of another.
const hasLibuv = !['bun', 'deno', 'electron'].some((host) => host in process.versions)

// Starts a native call, as one of a holder where that matters.
function start(begin, number, bodies) {
  if (number === 1 && hasLibuv) native.hearAnswers(port, settle)
  lookForSubscribers()
  if (!isDraining() || !isUnder(bodies)) return begin(number)
  native.asHolder(true)
  try {
    return begin(number)
  } finally {
    native.asHolder(false)
  }
}

// Calls `begin(number)`, which starts a native call, and waits for its result. An aborted `signal` ends the attempt.
function run(owner, begin, signal, acquires = false, bodies = acquires || isDraining() ? bodiesAround() : undefined) {
  if (signal?.aborted) return Promise.reject(new AbortError(signal))
  return new Promise((resolve) => new Call(owner, begin, signal, resolve).start(bodies, acquires))
}

// Where telemetry comes in: `around(name, begin)` gives the promise that `begin()` does.
// `ending(lease, begin)` does the same for a call that may end a native lease.
const observer = { around: undefined, ending: undefined }

// As `run`, for a call that waits for a lease.
function take(owner, begin, signal) {
  if (observer.around === undefined) return run(owner, begin, signal, true)
  return observer.around(owner.name, async () => unparked(await run(owner, begin, signal, true)))
}

// As `run`, for a call that may end the native `lease`.
function end(owner, lease, begin) {
  return observer.ending ? observer.ending(lease, () => run(owner, begin)) : run(owner, begin)
}

// A number for a native watch, which calls `onEnd(failure, value)` once or never.
function watch(onEnd) {
  return open.add({ number: 0, settle: onEnd })
}

module.exports = { end, observer, offAbort, onAbort, port, run, take, watch }
