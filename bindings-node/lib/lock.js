'use strict'
const { under } = require('./body.js')
const { run, take } = require('./calls.js')
const { explainMissing } = require('./habits.js')
const { holderOf } = require('./holder.js')
const { Lease, outerOf } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { checkFinished } = require('./unfinished.js')

// What can be taken, any number of times: a lock, several at once, a permit, a side of a readers-writer lock. Documented in
// ../index.d.ts.
class Lock {
  #native // the client's
  #what
  #claim // its client is in it, so that it is not collected while its lock is in use

  constructor(native, what, claim) {
    this.#native = native
    this.#what = what
    this.#claim = claim
  }

  get name() {
    return this.#claim.names[0]
  }

  async acquire(options) {
    const checked = checkOptions(options, types.lock)
    return new Lease(await this.#take(checked), this.name, checked.within)
  }

  #take({ ttl, wait, renew, maxHold, label, signal, within }) {
    const outer = outerOf(within)
    if (!within?.names.includes(this.name)) tellOfOwn(this.#claim, wait)
    const begin = (number) => this.#native.acquire(number, signal !== undefined, this.#what, ttl, wait, renew, maxHold, label, outer)
    return take(this, begin, signal)
  }

  async tryAcquire(options) {
    const { ttl, renew, maxHold, label, signal, within } = checkOptions(options, types.tryLock)
    const outer = outerOf(within)
    const begin = (number) => this.#native.tryAcquire(number, signal !== undefined, this.#what, ttl, renew, maxHold, label, outer)
    const lease = await take(this, begin, signal)
    return lease ? new Lease(lease, this.name, within) : null
  }

  async withLock(options, body) {
    if (typeof options === 'function') [options, body] = [body ?? undefined, options]
    check('body', body, is.body)
    const checked = checkOptions(options, types.lock)
    return checkFinished(await under(new Lease(await this.#take(checked), this.name, checked.within), this.#claim, body))
  }
}

explainMissing(Lock, { release: 'call release() on the lease that acquire() returned' })

// So many leases at once. Documented in ../index.d.ts.
class Semaphore extends Lock {
  #semaphore

  constructor(native, semaphore, claim) {
    super(native, semaphore, claim)
    this.#semaphore = semaphore
  }

  async available() {
    return await run(this, (number) => this.#semaphore.available(number))
  }

  async holders() {
    return (await run(this, (number) => this.#semaphore.holders(number))).map(holderOf)
  }
}

module.exports = { Lock, Semaphore }
