'use strict'
const { outcome, valueOf } = require('./body.js')
const { run, take } = require('./calls.js')
const { explainMissing } = require('./habits.js')
const { holderOf } = require('./holder.js')
const { Lease, outerOf } = require('./lease.js')
const native = require('./native.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { checkFinished } = require('./unfinished.js')

const { Permits: PERMITS } = native.Mode

// What can be taken, any number of times: a lock, several at once, a permit, a side of a readers-writer lock. Documented in
// ../index.d.ts.
class Lock {
  #client // the native client's number
  #mode
  #what // a name, or an array of them
  #claim // its client is in it, so that it is not collected while its lock is in use

  constructor(client, mode, what, claim) {
    this.#client = client
    this.#mode = mode
    this.#what = what
    this.#claim = claim
  }

  get name() {
    return this.#claim.names[0]
  }

  async acquire(options) {
    const checked = checkOptions(options, types.lock)
    return new Lease(await this.#take(checked, false), this.name, checked.within)
  }

  #take({ ttl, wait, renew, maxHold, label, signal, within }, onlyTry) {
    const outer = outerOf(within)
    if (!onlyTry && !within?.names.includes(this.name)) tellOfOwn(this.#claim, wait)
    const { whole, part } = this.#claim
    const begin = (number) =>
      native.acquire(this.#client, number, signal !== undefined, onlyTry, this.#mode, this.#what, whole, part, ttl, wait, renew, maxHold, label, outer)
    return take(this, begin, signal)
  }

  async tryAcquire(options) {
    const checked = checkOptions(options, types.tryLock)
    const lease = await this.#take(checked, true)
    return lease ? new Lease(lease, this.name, checked.within) : null
  }

  async withLock(options, body) {
    if (typeof options === 'function') [options, body] = [body ?? undefined, options]
    check('body', body, is.body)
    const checked = checkOptions(options, types.lock)
    const lease = new Lease(await this.#take(checked, false), this.name, checked.within)
    return checkFinished(valueOf(await outcome(lease, this.#claim, body)))
  }
}

explainMissing(Lock, { release: 'call release() on the lease that acquire() returned' })

// So many leases at once. Documented in ../index.d.ts.
class Semaphore extends Lock {
  #native // the client's
  #permits

  constructor(nativeClient, number, claim) {
    super(number, PERMITS, claim.names[0], claim)
    this.#native = nativeClient
    this.#permits = claim.whole
  }

  async available() {
    return await run(this, (number) => this.#native.available(number, this.name, this.#permits))
  }

  async holders() {
    return (await run(this, (number) => this.#native.holders(number, this.name, this.#permits))).map(holderOf)
  }
}

module.exports = { Lock, Semaphore }
