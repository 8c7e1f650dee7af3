'use strict'
// Scheduled jobs and their records. Documented in ../index.d.ts.
const { isDate } = require('node:util').types
const native = require('./native.js')
const { under } = require('./body.js')
const { run, take } = require('./calls.js')
const { invalid, orThrow } = require('./error.js')
const { Lease, outerOf } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { checkJobResult } = require('./unfinished.js')

/** @import { JobRecord, RunRecord, ScheduledJobOptions, TickOptions } from '../index.js' */
/** @import { Claim } from './nesting.js' */

const jobOptions = {
  every: is.number,
  cron: is.string,
  tz: is.string,
  overlap: is.string,
  maxAttempts: is.whole,
  retryAfter: is.number,
  ttl: is.number,
  wait: is.number,
  maxHold: is.number,
  label: is.label,
}
const tickOptions = {
  ...types.begin,
  again: is.boolean,
  at: (/** @type {unknown} */ value) => typeof value === 'number' || isDate(value) || 'must be a Date, or milliseconds since 1970',
}

class ScheduledJob {
  #native
  #claim // It refers to the client, which must not be garbage-collected while its job is in use.

  /** @param {any} nativeJob @param {Claim} claim */
  constructor(nativeJob, claim) {
    this.#native = nativeJob
    this.#claim = claim
  }

  get name() {
    return this.#claim.names[0]
  }

  /** @param {(run: object) => unknown} body @param {TickOptions} [options] */
  async run(body, options) {
    return (await this.attempt(body, options)).value
  }

  /** @param {(run: object) => unknown} body @param {TickOptions} [options] */
  async attempt(body, options) {
    check('body', body, is.body)
    // A Date would pass for an object without options, and the clock would select the tick.
    if (isDate(options)) throw invalid('options', options, 'is a Date; pass it as { at: date }')
    const { again, at, signal, within } = checkOptions(options, tickOptions)
    const outer = outerOf(within)
    const call = orThrow(this.#native.prepare(isDate(at) ? at.getTime() : at, again === true))
    tellOfOwn(this.#claim)
    const begun = await take(this, (/** @type {number} */ number) => call.begin(number, signal !== undefined, outer), signal)
    if (!(begun instanceof native.Lease)) {
      return { ran: false, tick: new Date(begun.tick), skipped: begun.skipped, record: recordOf(begun.record) }
    }

    const { tick, lastTick, attempt } = call.run
    /** @param {string} [errorType] */
    const finish = (errorType) => run(this, (/** @type {number} */ number) => call.finish(number, begun, errorType))
    const value = await under(new Lease(begun, this.name), this.#claim, async (/** @type {Lease} */ lease) => {
      const jobRun = { tick: new Date(tick), lastTick: lastTick === null ? null : new Date(lastTick), attempt, fence: lease.fence, lease }
      let returned, unfinished
      try {
        returned = await body(jobRun)
        unfinished = checkJobResult(returned)
      } catch (error) {
        // The body's error takes precedence. If it cannot be recorded, the record shows the run as lost.
        await finish(typeName(error)).catch(() => {})
        throw error
      }
      await finish()
      if (unfinished) throw unfinished
      return returned
    })
    return { ran: true, tick: new Date(tick), value }
  }

  async record() {
    return recordOf(await run(this, (/** @type {number} */ number) => this.#native.record(number)))
  }

  async forget() {
    tellOfOwn(this.#claim)
    await run(this, (/** @type {number} */ number) => this.#native.forget(number))
  }
}

/** Checks the types of a job's options, and returns them. @param {unknown} options @returns {ScheduledJobOptions} */
function checkJobOptions(options) {
  // The general advice for a number is to pass it as `ttl`.
  if (typeof options === 'number') throw invalid('options', options, `must be an object, such as { every: ${options} }`)
  return checkOptions(options, jobOptions)
}

/**
 * Returns the class name of a thrown object, or else its `typeof`. It reads no property of the value itself, which could contain secrets.
 * @param {unknown} thrown
 */
function typeName(thrown) {
  try {
    const name = typeof thrown === 'object' && Object.getPrototypeOf(thrown).constructor.name
    if (typeof name === 'string' && name !== '') return name
  } catch {
    // Null and objects without a prototype have no class.
  }
  return typeof thrown
}

/** Converts the times in a native record to dates. @param {any} record @returns {JobRecord} */
function recordOf({ lastSuccess, lastAttempt, successAge }) {
  /** @type {(past: any) => RunRecord | null} */
  const withDates = (past) => past && { ...past, tick: new Date(past.tick), started: new Date(past.started) }
  return { lastSuccess: withDates(lastSuccess), lastAttempt: withDates(lastAttempt), successAge }
}

module.exports = { ScheduledJob, checkJobOptions, recordOf }
