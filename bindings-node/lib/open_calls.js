// @ts-check
'use strict'
// The calls that are under way, by number. A Map with this many deletions keeps replacing its table, and each old table refers to the
// next. Once one of them is in V8's old generation, all later ones and their calls are copied there too.

/** @typedef {{ number: number, settle: (failure: any, value?: any) => unknown }} OpenCall */

/** Its length is a power of two, and it is at most half full. @type {(OpenCall | undefined)[]} */
let slots = Array.from({ length: 256 })
let count = 0
let lastNumber = 0

/** @param {number} number */
const slotOf = (number) => number & (slots.length - 1)

/** Gives `call` a number that was never used and is not 0, and returns it. @param {OpenCall} call */
function add(call) {
  if (++count > slots.length / 2) {
    const calls = slots
    slots = Array.from({ length: 2 * calls.length })
    for (const other of calls) if (other !== undefined) slots[slotOf(other.number)] = other
  }
  do call.number = ++lastNumber
  while (slots[slotOf(call.number)] !== undefined)
  slots[slotOf(call.number)] = call
  return call.number
}

/** Removes and returns the call, if it is still under way. @param {number} number */
function remove(number) {
  const call = slots[slotOf(number)]
  if (call?.number !== number) return undefined
  slots[slotOf(number)] = undefined
  count--
  return call
}

module.exports = { add, remove }
