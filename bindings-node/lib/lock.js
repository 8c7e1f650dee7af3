'use strict'
const { under } = require('./body.js')
const { run, take } = require('./calls.js')
const { holderOf } = require('./holder.js')
const { Lease } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')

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
    const { ttl, wait, renew, maxHold, label, signal } = checkOptions(options, types.lock)
    tellOfOwn(this.#claim, wait)
    const begin = (number) => this.#native.acquire(number, signal !== undefined, this.#what, ttl, wait, renew, maxHold, label)
    return new Lease(await take(this, begin, signal), this.name)
  }

  async tryAcquire(options) {
    const { ttl, renew, maxHold, label, signal } = checkOptions(options, types.tryLock)
    const begin = (number) => this.#native.tryAcquire(number, signal !== undefined, this.#what, ttl, renew, maxHold, label)
    const lease = await take(this, begin, signal)
    return lease ? new Lease(lease, this.name) : null
  }

  async withLock(options, body) {
    if (typeof options === 'function') [options, body] = [undefined, options]
    check('body', body, is.function)
    return await under(await this.acquire(options), this.#claim, body)
  }
}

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
