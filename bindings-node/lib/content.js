'use strict'
// What a value is replaced with, as the parts that the native half takes.
const { isAnyArrayBuffer, isUint8Array } = require('node:util').types
const { invalid } = require('./error.js')
const { check, checkReadable, is } = require('./options.js')

// A value to store, with an integer in decimal.
function stored(parameter, value) {
  check(parameter, value, is.stored)
  return typeof value === 'number' || typeof value === 'bigint' ? String(value) : value
}

// A source may reuse its buffer before the batch is sent.
const bytes = (value) => (isUint8Array(value) ? Buffer.from(value) : stored('items', value))
const score = (value) => String(check('items', value, is.score))
const one = (item) => [bytes(item)]
const pair = (what, second) => (item) => {
  if (!Array.isArray(item) || item.length !== 2) throw invalid('items', item, `must consist of ${what}`)
  return [bytes(item[0]), second(item[1])]
}
const parts = {
  string: one,
  list: one,
  set: one,
  hash: pair('[field, value]', bytes),
  sorted_set: pair('[member, score]', score),
}

// The items to iterate over, and how to take one apart. The kind is one that the native half knows.
function contentOf(kind, items) {
  if (kind === 'string' && isAnyArrayBuffer(items)) items = new Uint8Array(items)
  if (kind === 'string' && ArrayBuffer.isView(items)) items = new Uint8Array(items.buffer, items.byteOffset, items.byteLength)
  // Iterable, too, but nobody means its characters or bytes.
  const whole = typeof items === 'string' || isUint8Array(items)
  if (kind === 'string' && (whole || is.stored(items) === true)) items = [items]
  const iterable = (items?.[Symbol.iterator] ?? items?.[Symbol.asyncIterator]) !== undefined
  // A promise has no entries, which would delete the key. Some queries are both thenable and iterable.
  if (!iterable && typeof items?.then === 'function') throw invalid('items', items, 'must not be a promise; await it first')
  const object = typeof items === 'object' && items !== null
  const pairs = kind === 'hash' || kind === 'sorted_set'
  if ((whole && kind !== 'string') || !(iterable || (pairs && object))) {
    throw invalid('items', items, `must be an iterable${pairs ? ', a Map or an object' : ''}`)
  }
  return { items: iterable ? items : Object.entries(checkReadable('items', items)), parts: parts[kind] }
}

module.exports = { contentOf, stored }
