'use strict'
// Where warnings and errors go when nobody subscribes to their diagnostics channel.
const native = require('./native.js')

const REPEAT_AFTER_MS = 60_000
const MAX_REMEMBERED = 1000

/** When each warning was last emitted. @type {Map<string, number>} */
const emitted = new Map()

/**
 * Emits a process warning, at most once a minute for the same message, lock and server.
 * @param {string} message @param {Record<string, string>} fields
 */
function emitWarning(message, fields) {
  const key = JSON.stringify([message, fields.name, fields.server])
  const now = performance.now()
  if (now - (emitted.get(key) ?? -Infinity) < REPEAT_AFTER_MS) return
  if (emitted.size >= MAX_REMEMBERED) emitted.clear()
  emitted.set(key, now)
  const details = Object.entries(fields).map(([name, value]) => ` ${name}=${JSON.stringify(value)}`)
  process.emitWarning(native.oneLine(message + details.join('')), 'QuorlockWarning')
}

module.exports = { emitWarning }
