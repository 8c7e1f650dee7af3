// @ts-check
'use strict'
// Notices that a body has returned its work instead of doing it. That work would run after the release.
const { Duplex, Readable, isReadable } = require('node:stream')
const { isGeneratorObject } = require('node:util').types
const { invalid } = require('./error.js')

const MAX_REMEMBERED = 1000

/** The source code of the bodies that have caused a warning. Each call usually has a new closure. @type {Set<string>} */
const warned = new Set()

/** A connection is open for writing, and nothing is piped into it: `pipe` listens for 'unpipe' on its destination. @param {object} value */
const isConnection = (value) => value instanceof Duplex && value.writable && value.listenerCount('unpipe') === 0

/** @param {unknown} value */
function kindOfWork(value) {
  if (isGeneratorObject(value)) return 'generator'
  if (typeof value !== 'object' || value === null) return undefined
  // A connection, a Redux store and a BehaviorSubject are ordinary values.
  if (isConnection(value) || 'getState' in value || 'getValue' in value) return undefined
  if (value instanceof Readable) return value.readable ? 'stream' : undefined
  // `instanceof` would load Node's web streams in every program.
  if (Reflect.get(value, Symbol.toStringTag) === 'ReadableStream') return isReadable(/** @type {Readable} */ (value)) ? 'stream' : undefined
  // RxJS uses the symbol only if a polyfill defines it.
  const observable = Reflect.get(Symbol, 'observable') ?? '@@observable'
  return observable in value ? 'observable' : undefined
}

/**
 * Returns what `body` returned, with a warning if that is unfinished work. A program may mean that, as with a generator over a snapshot.
 * @template T @param {T} returned @param {Function} body @param {string | undefined} kind
 */
function warnIfUnfinished(returned, body, kind = kindOfWork(returned)) {
  if (kind === undefined) return returned
  const source = body.name + Function.prototype.toString.call(body)
  if (!warned.has(source)) {
    if (warned.size >= MAX_REMEMBERED) warned.clear()
    warned.add(source)
    // Loaded here, because quorlock/sql must load without the native library.
    const { warn } = require('./process.js')
    warn('the body returned unfinished work, which is not protected: finish it in the body', { body: body.name || 'anonymous', kind })
  }
  return returned
}

/**
 * The same for a job or a transaction, which must not record a generator as done.
 * @template T @param {T} returned @param {Function} body
 */
function hasRun(returned, body) {
  if (isGeneratorObject(returned)) throw invalid('body', returned, 'returned a generator, which has not run')
  return warnIfUnfinished(returned, body, typeof returned === 'function' ? 'function' : undefined)
}

module.exports = { hasRun, warnIfUnfinished }
