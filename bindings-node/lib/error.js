'use strict'
// What goes wrong, as JavaScript shows it. The native half gives a plain failure; here it becomes an Error.

const brand = Symbol.for('quorlock.error')

// What every failure of quorlock is. `code` is stable; the text is not.
class QuorlockError extends Error {
  constructor(failure) {
    super(failure.message)
    this.code = failure.code
    this.kind = failure.kind
    this.lockName = failure.lockName
    this.label = failure.label
    this.servers = failure.servers
    this.attempts = failure.attempts
    this.elapsed = failure.elapsed
    this.outcome = failure.outcome
    this.transactionOutcome = failure.transactionOutcome
    this.currentFence = failure.currentFence
  }

  // A bundler may include this class several times, as Next.js does for routes and pages.
  static [Symbol.hasInstance](value) {
    return this === QuorlockError ? value?.constructor?.[brand] === true : Function.prototype[Symbol.hasInstance].call(this, value)
  }

  // An Error instead of a failure is a panic that was caught in the native half.
  static from(failure) {
    if (!(failure instanceof Error)) return new QuorlockError(failure)
    const { message } = failure
    return new QuorlockError({ code: 'QUORLOCK_INTERNAL', kind: 'internal', message, servers: [], attempts: 0, elapsed: 0 })
  }

  toJSON() {
    const { name, code, kind, message, lockName, label, servers, attempts, elapsed, outcome, transactionOutcome, currentFence } = this
    return { name, code, kind, message, lockName, label, servers, attempts, elapsed, outcome, transactionOutcome, currentFence }
  }
}
Object.defineProperty(QuorlockError, brand, { value: true })
Object.defineProperty(QuorlockError.prototype, 'name', { value: 'QuorlockError', writable: true, configurable: true })

// Another caller's `make` has failed while this one waited for it. Documented in ../index.d.ts.
class SharedFailureError extends QuorlockError {
  constructor(failure, cause) {
    super(failure)
    Object.defineProperty(this, 'cause', { value: cause, writable: true, configurable: true })
  }
}

// The same as Node's own functions reject with when their signal aborts (it is not exported there).
class AbortError extends Error {
  constructor(signal) {
    super('The operation was aborted', { cause: signal?.reason })
    this.code = 'ABORT_ERR'
  }
}
Object.defineProperty(AbortError.prototype, 'name', { value: 'AbortError', writable: true, configurable: true })

// What a native function gave at once, unless that is a failure.
function orThrow(given) {
  if (given?.code !== undefined) throw new QuorlockError(given)
  return given
}

// A value of the wrong type, in the words that the core has for a wrong value.
function invalid(parameter, value, why) {
  const text = typeof value === 'string' ? JSON.stringify(value.slice(0, 200)) : typeof value === 'bigint' ? `${value}n` : shown(value)
  return refused(`${excerpt(parameter)} = ${excerpt(text)}: ${why}`)
}

// The same for what is, or may hold, a URL, a certificate, a key or an exported lease: of a text or an object only the type is told.
function invalidSecret(parameter, value, why) {
  const mayHoldOne = value !== null && ['string', 'object', 'function'].includes(typeof value)
  return mayHoldOne ? refused(`${excerpt(parameter)} = (not shown: ${typeof value}): ${why}`) : invalid(parameter, value, why)
}

// The first line, and at most 200 characters.
function excerpt(text) {
  const [line] = text.slice(0, 200).split('\n')
  return line === text ? text : `${line.toWellFormed()}…`
}

function refused(message) {
  return new QuorlockError({ code: 'QUORLOCK_INVALID', kind: 'invalid', message, servers: [], attempts: 0, elapsed: 0 })
}

function shown(value) {
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}

module.exports = { QuorlockError, SharedFailureError, AbortError, invalid, invalidSecret, orThrow }
