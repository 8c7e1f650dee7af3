'use strict'
const { run } = require('./calls.js')
const { invalid, orThrow } = require('./error.js')
const addon = require('./native.js')
const { check, checkOptions, is, types } = require('./options.js')

// So many tokens in a time, for everybody who uses the name. Documented in ../index.d.ts.
class RateLimit {
  #client // so that it is not collected while its limit is in use
  #handle
  #name
  #plain // its native client and its rate, if it is passed by value

  constructor(client, handle, name, plain) {
    this.#client = client
    this.#handle = handle
    this.#name = name
    this.#plain = plain
  }

  // A plain limit gets a handle at the first call other than `take`.
  get #native() {
    return (this.#handle ??= orThrow(this.#plain.client.rateLimit(this.#name, this.#plain)))
  }

  get name() {
    return this.#name
  }

  plus(other, each = 1) {
    // Another class of this name may be that of a second copy of this package.
    if (!(other instanceof RateLimit)) throw invalid('other', other, 'must be a RateLimit')
    check('each', each, is.whole)
    return new RateLimit(this.#client, orThrow(this.#native.plus(other.#native, each)), this.#name)
  }

  async take(n = 1) {
    check('n', n, is.whole)
    if (this.#plain === undefined) return this.#native.takeLocal(n) ?? (await run(this, (number) => this.#native.take(number, n)))
    const { number: client, limit, per, burst } = this.#plain
    return await run(this, (number) => addon.take(client, number, n, this.#name, limit, per, burst))
  }

  async acquire(n = 1, options) {
    check('n', n, is.whole)
    const { wait, signal } = checkOptions(options, types.take)
    return await run(this, (number) => this.#native.acquire(number, signal !== undefined, n, wait), signal)
  }

  async giveBack(n = 1) {
    check('n', n, is.whole)
    await run(this, (number) => this.#native.giveBack(number, n))
  }

  async peek() {
    return await run(this, (number) => this.#native.peek(number))
  }

  async reset() {
    await run(this, (number) => this.#native.reset(number))
  }
}

module.exports = { RateLimit }
