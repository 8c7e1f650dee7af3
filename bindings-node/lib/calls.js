'use strict'
// The calls that run on the core's threads, from here to their promises. A call that somebody waits for keeps the
// process alive; clients, leases and watches do not.
const { setInterval } = require('node:timers')
const native = require('./native.js')
const { AbortError, QuorlockError } = require('./error.js')
const { isDraining, isUnder } = require('./nesting.js')
const { lookForSubscribers } = require('./process.js')

const open = new Map() // the number of each call that is under way, and who waits for it
let last = 0

function settle(number, failure, value) {
  const call = open.get(number)
  if (call === undefined) {
    // Its caller left while the result was on its way. A lease that nobody receives is released.
    if (value instanceof native.Lease) value.release(0)
    return
  }
  open.delete(number)
  call.settle(failure, value)
}

const port = native.openPort(settle)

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
  constructor(owner, resolve, reject, signal) {
    this.owner = owner // so that it is not collected in the middle of the call
    this.resolve = resolve
    this.reject = reject
    this.signal = signal
    this.onAbort = undefined
    if (awaited++ === 0) awake.ref()
  }

  settle(failure, value) {
    if (--awaited === 0) awake.unref()
    if (this.onAbort !== undefined) offAbort(this.signal, this.onAbort)
    if (failure === null || failure === undefined) this.resolve(value)
    else this.reject(failure)
  }
}

// Bun and Deno have no such loop, and Electron runs it inside of another.
const hasLibuv = !['bun', 'deno', 'electron'].some((host) => host in process.versions)

// Starts a native call, as one of a holder where that matters.
function start(begin, number) {
  if (number === 1 && hasLibuv) native.hearAnswers(port, settle)
  lookForSubscribers()
  if (!isDraining() || !isUnder()) return begin(number)
  native.asHolder(true)
  try {
    return begin(number)
  } finally {
    native.asHolder(false)
  }
}

// Calls `begin(number)`, which starts a native call, and waits for its result. An aborted `signal` ends the attempt.
async function run(owner, begin, signal, acquires = false) {
  if (signal?.aborted) throw new AbortError(signal)
  const isIdentified = isDraining()
  try {
    return await new Promise((resolve, reject) => {
      const number = ++last
      const attempt = start(begin, number)
      const call = new Call(owner, resolve, reject, signal)
      open.set(number, call)
      if (signal === undefined) return
      call.onAbort = () => {
        attempt.cancel()
        open.delete(number)
        call.settle({ code: 'ABORT_ERR' })
      }
      onAbort(signal, call.onAbort)
    })
  } catch (failure) {
    // Only a drain makes a call show that it is a holder's, so one that began before it must ask again.
    if (acquires && !isIdentified && isDraining() && failure.code === 'QUORLOCK_CLOSED' && isUnder()) return await run(owner, begin, signal)
    // Made here and not where the failure arrived, so that its stack shows who called.
    throw failure.code === 'ABORT_ERR' ? new AbortError(signal) : QuorlockError.from(failure)
  }
}

// Where telemetry comes in: `around(name, begin)` gives the promise that `begin()` does.
// `ending(lease, begin)` does the same for a call that may end a native lease.
const observer = { around: undefined, ending: undefined }

// As `run`, for a call that waits for a lease.
function take(owner, begin, signal) {
  return observer.around ? observer.around(owner.name, () => run(owner, begin, signal, true)) : run(owner, begin, signal, true)
}

// As `run`, for a call that may end the native `lease`.
function end(owner, lease, begin) {
  return observer.ending ? observer.ending(lease, () => run(owner, begin)) : run(owner, begin)
}

// A number for a native watch, which calls `onLoss(failure)` once or never.
function watch(onLoss) {
  const number = ++last
  open.set(number, { settle: (failure) => failure && onLoss(failure) })
  return number
}

module.exports = { end, observer, offAbort, onAbort, port, run, take, watch }
