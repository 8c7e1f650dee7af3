'use strict'
const { outcome } = require('./body.js')
const { run, take } = require('./calls.js')
const { lockOf } = require('./holder.js')
const { Lease, outerOf } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { checkFinished } = require('./unfinished.js')

// Who holds its lease leads. Documented in ../index.d.ts.
class Election {
  #native
  #claim // its client is in it, so that it is not collected while its election is in use

  constructor(native, claim) {
    this.#native = native
    this.#claim = claim
  }

  get name() {
    return this.#claim.names[0]
  }

  async campaign(options) {
    const { signal, within } = checkOptions(options, types.begin)
    const outer = outerOf(within)
    tellOfOwn(this.#claim)
    return new Lease(await take(this, (number) => this.#native.campaign(number, signal !== undefined, outer), signal), this.name)
  }

  async run(body, options) {
    check('body', body, is.body)
    const { signal, within } = checkOptions(options, types.begin)
    const outer = outerOf(within)
    tellOfOwn(this.#claim, Infinity)
    for (;;) {
      const lease = await take(this, (number) => this.#native.nextTerm(number, signal !== undefined, outer), signal)
      const { status, value, reason, loss } = await outcome(new Lease(lease, this.name), this.#claim, body)
      // After a loss all is void but a fault of the body's own, which must not vanish.
      if (status === 'rejected' && (loss === undefined || !tellsOfLoss(reason))) throw reason
      if (loss === undefined) return checkFinished(value)
    }
  }

  async leader() {
    return leaderOf(await run(this, (number) => this.#native.leader(number)))
  }

  watch(options) {
    const { signal } = checkOptions(options, types.wait)
    return this.#leaders(this.#native.watch(), signal)
  }

  async *#leaders(watch, signal) {
    try {
      for (;;) yield leaderOf(await run(this, (number) => watch.next(number, signal !== undefined), signal))
    } catch (error) {
      // Who aborts a watch leaves its loop, as by a break.
      if (error.code !== 'ABORT_ERR') throw error
    }
  }
}

// Whether a body may have thrown it because its term was over: a loss, or that it was aborted (as axios says it, too).
function tellsOfLoss(error) {
  return /^QUORLOCK_(LOST|STALE)$/.test(error?.code) || /^(AbortError|CanceledError)$/.test(error?.name)
}

function leaderOf(leader) {
  return leader ? lockOf(leader) : null
}

module.exports = { Election }
