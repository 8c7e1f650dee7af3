// @ts-check
'use strict'
// Leases that are known by number, because a native object that the garbage collector watches costs a tenth of an acquire and a release.
//
// A lease gets such an object of its own when somebody needs more than its fencing token, `held` and its release, or when it is still
// unreleased at the next sweep. Released leases share one, their shelf. They are freed once the program refers to none of them.
const native = require('./native.js')

const SHELF_SIZE = 32

/** The leases that were parked since the last sweep, unless they were released or unparked. @type {(Parked | undefined)[]} */
const unreleased = []
/** The shelves that have room, by client. A lease must not keep another client's connections open. @type {Map<number, Shelf>} */
const shelves = new Map()

/** Gives each unreleased lease its native object, and closes the shelves. It must follow soon after a lease is parked. */
function sweep() {
  for (const parked of unreleased) parked?.unpark()
  unreleased.length = 0
  for (const shelf of shelves.values()) shelf.close()
  shelves.clear()
}

const copiedNumbers = new Uint32Array(SHELF_SIZE)

class Shelf {
  /** @type {number[]} */
  numbers = []
  /** The native owner of the numbers, once the shelf is closed. @type {object | undefined} */
  owner

  close() {
    copiedNumbers.set(this.numbers)
    this.owner = native.shelve(copiedNumbers, this.numbers.length)
  }
}

/** @param {number} client @param {number} number */
function shelve(client, number) {
  let shelf = shelves.get(client)
  if (shelf === undefined || shelf.numbers.length === SHELF_SIZE) {
    shelf?.close()
    shelves.set(client, (shelf = new Shelf()))
  }
  shelf.numbers.push(number)
  return shelf
}

// Stands in for a native lease.
class Parked {
  #number
  #fence
  #client
  #index // in `unreleased`
  /** @type {Shelf | undefined} */
  #shelf
  /** The native lease, after which the number may be another lease's. @type {any} */
  #unparked
  /** Receives the native lease that replaces this one. @type {((lease: object) => void) | undefined} */
  onUnpark

  /** @param {number} number @param {number} fence @param {number} client */
  constructor(number, fence, client) {
    this.#number = number
    this.#fence = fence
    this.#client = client
    this.#index = unreleased.push(this) - 1
  }

  accept() {
    return this.#fence
  }

  /** @returns {boolean} */
  get held() {
    return this.#unparked?.held ?? native.isParkedHeld(this.#number)
  }

  /** @param {number} call */
  release(call) {
    if (this.#unparked !== undefined) return this.#unparked.release(call)
    if (this.#shelf === undefined) {
      unreleased[this.#index] = undefined
      this.#shelf = shelve(this.#client, this.#number)
    }
    native.releaseParked(call, this.#number)
  }

  unpark() {
    if (this.#unparked === undefined) {
      if (this.#shelf === undefined) unreleased[this.#index] = undefined
      this.#unparked = native.unpark(this.#number, this.#shelf !== undefined)
    }
    this.onUnpark?.(this.#unparked)
    return this.#unparked
  }
}

/** Returns the native lease for a parked one, and any other value as it is. @param {any} value */
const unparked = (value) => (value instanceof Parked ? value.unpark() : value)

module.exports = { Parked, sweep, unparked }
