// @ts-check
'use strict'
// Notices that a body has returned its work instead of doing it. That work would run after the release.
const { Duplex, Readable, isReadable } = require('node:stream')
const { isGeneratorObject } = require('node:util').types
const { invalid } = require('./error.js')

/** A connection is open for writing, and nothing is piped into it: `pipe` listens for 'unpipe' on its destination. @param {object} value */
const isConnection = (value) => value instanceof Duplex && value.writable && value.listenerCount('unpipe') === 0

/** @param {unknown} value */
function kindOfWork(value) {
  if (typeof value !== 'object' || value === null) return undefined
  if (isGeneratorObject(value)) return 'generator'
  const tag = Reflect.get(value, Symbol.toStringTag)
  // `map`, `filter` and the other helpers of an iterator run their callbacks only when the result is consumed.
  if (tag === 'Iterator Helper') return 'iterator'
  // A connection, a Redux store and a BehaviorSubject are ordinary values.
  if (isConnection(value) || 'getState' in value || 'getValue' in value) return undefined
  if (value instanceof Readable) return value.readable ? 'stream' : undefined
  // `instanceof` would load Node's web streams in every program.
  if (tag === 'ReadableStream') return isReadable(/** @type {Readable} */ (value)) ? 'stream' : undefined
  // RxJS uses the symbol only if a polyfill defines it.
  const observable = Reflect.get(Symbol, 'observable') ?? '@@observable'
  return observable in value ? 'observable' : undefined
}

/** @param {unknown} returned @param {string} kind */
function unfinished(returned, kind) {
  // Nothing else would close a file that nobody has begun to read.
  if (returned instanceof Readable && returned.readableFlowing === null) returned.on('error', () => {}).destroy()
  return invalid('body', returned, `returned an unfinished ${kind}, which the lock would not protect: finish it in the body, or return it inside an object`)
}

/**
 * Returns what a body returned, unless that is unfinished work.
 * @template T @param {T} returned @param {string | undefined} kind
 */
function checkFinished(returned, kind = kindOfWork(returned)) {
  if (kind !== undefined) throw unfinished(returned, kind)
  return returned
}

/**
 * The same for a transaction or a job, which must not record a function as done either.
 * @template T @param {T} returned
 */
const hasRun = (returned) => checkFinished(returned, typeof returned === 'function' ? 'function' : undefined)

/**
 * Like `hasRun`, but returns the error of a stream. Its work may have started, so the job must be recorded as done first.
 * @param {unknown} returned @returns {Error | undefined}
 */
function checkJobResult(returned) {
  if (kindOfWork(returned) === 'stream') return unfinished(returned, 'stream')
  hasRun(returned)
  return undefined
}

module.exports = { checkFinished, checkJobResult, hasRun }
