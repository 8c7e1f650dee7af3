'use strict'
// What the process has to do with it: its end, and its diagnostics channels.
const diagnostics = require('node:diagnostics_channel')
const { constants } = require('node:os')
const { setInterval } = require('node:timers')
const { isMainThread } = require('node:worker_threads')
const native = require('./native.js')

const channels = {
  debug: diagnostics.channel('quorlock:debug'),
  info: diagnostics.channel('quorlock:info'),
  warn: diagnostics.channel('quorlock:warn'),
  error: diagnostics.channel('quorlock:error'),
}

const hears = (level) => channels[level].hasSubscribers

// Each acquire and release is a debug event, and to bring one here is dear. Nothing tells of a new subscriber, so it is looked for.
let debugging = false

function lookForSubscribers() {
  if (debugging || !hears('debug')) return
  debugging = true
  native.listenToDebug()
}

// Development servers load the package anew at each change: one copy listens, for all of them.
if (native.firstLoad()) {
  const listening = native.listen((level, message, fields) => {
    if (hears(level)) channels[level].publish({ level, message, ...fields })
  })
  setInterval(lookForSubscribers, 1000).unref()
  // A normal end, process.exit() or an uncaught error: what is still held is released, so that others need not wait for
  // the TTL. A worker thread ends its own clients only.
  const end = () => (isMainThread ? native.closeAll() : native.closeOurs())
  process.once('exit', Object.assign(end, { listening })) // it listens until it is collected
  // The same when a signal ends it that the program does not handle: Node's own handler only ends the process.
  for (const signal of isMainThread ? ['SIGHUP', 'SIGINT', 'SIGTERM'] : []) {
    if (process.listenerCount(signal) === 0) native.takeOverSignal(constants.signals[signal])
  }
}

exports.lookForSubscribers = lookForSubscribers
exports.hears = hears
exports.warn = (message, fields) => channels.warn.publish({ level: 'warn', message, ...fields })
