'use strict'
const native = require('./native.js')
const { orThrow } = require('./error.js')
const { check, is } = require('./options.js')

// Fault injection for the in-process test backend. Documented in ../index.d.ts.
class MemoryServer {
  #native

  /** @param {string | URL} name */
  constructor(name) {
    this.#native = orThrow(native.memoryServer(check('name', name instanceof URL ? name.href : name, is.string)))
  }

  get url() {
    return this.#native.url()
  }

  /** @param {string} name */
  expire(name) {
    orThrow(this.#native.expire(check('name', name, is.string)))
  }

  freeze() {
    orThrow(this.#native.freeze())
  }

  thaw() {
    orThrow(this.#native.thaw())
  }

  /** @param {number} count */
  dropAnswers(count) {
    orThrow(this.#native.dropAnswers(check('count', count, is.whole)))
  }

  /** @param {number} by */
  clockForward(by) {
    orThrow(this.#native.clockForward(check('by', by, is.number)))
  }

  /** @param {number} by */
  clockBack(by) {
    orThrow(this.#native.clockBack(check('by', by, is.number)))
  }

  reset() {
    orThrow(this.#native.reset())
  }
}

module.exports = { MemoryServer }
