'use strict'
const { under } = require('./body.js')
const { observer, run, take } = require('./calls.js')
const { orThrow } = require('./error.js')
const { explainMissing } = require('./habits.js')
const { holderOf } = require('./holder.js')
const { Lease, nativeOf } = require('./lease.js')
const { tellOfOwn } = require('./nesting.js')
const { check, checkOptions, is, types } = require('./options.js')
const { Frame, enter } = require('./reentrant.js')
const { warnIfUnfinished } = require('./unfinished.js')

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
    return new Lease(await this.#take(checkOptions(options, types.lock)), this.name)
  }

  #take({ ttl, wait, renew, maxHold, label, signal, within }) {
    const outer = nativeOf(within)
    if (!within?.names.includes(this.name)) tellOfOwn(this.#claim, wait)
    const begin = (number) => this.#native.acquire(number, signal !== undefined, this.#what, ttl, wait, renew, maxHold, label, outer)
    return take(this, begin, signal)
  }

  async tryAcquire(options) {
    const { ttl, renew, maxHold, label, signal, within } = checkOptions(options, types.tryLock)
    const outer = nativeOf(within)
    const begin = (number) => this.#native.tryAcquire(number, signal !== undefined, this.#what, ttl, renew, maxHold, label, outer)
    const lease = await take(this, begin, signal)
    return lease ? new Lease(lease, this.name) : null
  }

  async withLock(options, body) {
    if (typeof options === 'function') [options, body] = [body ?? undefined, options]
    check('body', body, is.body)
    const checked = checkOptions(options, types.withLock)
    if (!checked.reentrant) return warnIfUnfinished(await under(new Lease(await this.#take(checked), this.name), this.#claim, body), body)
    const frame = await this.#enter(checked)
    const lease = new Lease(frame.lease, this.name, () => frame.close())
    return warnIfUnfinished(await under(lease, this.#claim, () => frame.run(() => body(lease))), body)
  }

  // Enters the lease of the caller's chain, or else acquires a new one.
  async #enter({ ttl, wait = this.#claim.wait ?? Infinity, renew, maxHold, label, signal, within }) {
    const find = (leases) => orThrow(this.#native.findReentrant(this.#what, leases, ttl, wait, maxHold, label))
    const reenter = (outer) => {
      const inner = this.#native.reenter(this.#what, outer)
      if (inner) observer.reentered?.(outer, inner)
      return inner
    }
    const { frame, waited = 0 } = within !== undefined ? {} : await enter({ name: this.name, find, reenter, wait, signal })
    if (frame) return frame
    const lease = await this.#take({ ttl, wait: Math.max(wait - waited, 0), renew, maxHold, label, signal, within })
    lease.makeReentrant()
    return new Frame(lease, this.#claim.part < this.#claim.whole)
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
