'use strict'
// What the process has to do with it: its end, and its diagnostics channels.
const diagnostics = require('node:diagnostics_channel')
const { constants } = require('node:os')
const { setInterval } = require('node:timers')
const { isMainThread } = require('node:worker_threads')
const { QuorlockError } = require('./error.js')
const { releaseAfterExitListeners } = require('./exit_on_windows.js')
const native = require('./native.js')
const { emitWarning } = require('./warnings.js')

const channels = {
  debug: diagnostics.channel('quorlock:debug'),
  info: diagnostics.channel('quorlock:info'),
  warn: diagnostics.channel('quorlock:warn'),
  error: diagnostics.channel('quorlock:error'),
}

const hears = (level) => channels[level].hasSubscribers

function publish(level, message, fields) {
  if (hears(level)) channels[level].publish({ level, message, ...fields })
  else if (level === 'warn' || level === 'error') emitWarning(message, fields)
}

// Each acquire and release is a debug event, and each cached result an info event. To bring one here is dear, so that starts with the first
// subscriber.
let lowestLevel = 'warn'

function lookForSubscribers() {
  const level = channels.debug.hasSubscribers ? 'debug' : channels.info.hasSubscribers ? 'info' : lowestLevel
  if (level === lowestLevel || lowestLevel === 'debug') return
  lowestLevel = level
  native.listenToMore(level === 'debug')
}

// Nothing tells of a new subscriber, but `diagnostics.subscribe` calls the channel's method. In case a runtime's does not, each call and a
// timer look for subscribers too.
function noticeSubscribers(channel) {
  function subscribe(listener) {
    Object.getPrototypeOf(this).subscribe.call(this, listener)
    lookForSubscribers()
  }
  Object.defineProperty(channel, 'subscribe', { value: subscribe, writable: true, configurable: true })
}

// Development servers load the package anew at each change: one copy listens, for all of them.
if (native.firstLoad()) {
  if (isMainThread && 'deno' in process.versions) native.beginMain()
  const listening = native.listen(publish)
  noticeSubscribers(channels.debug)
  noticeSubscribers(channels.info)
  lookForSubscribers()
  setInterval(lookForSubscribers, 1000).unref()
  // The core releases after all listeners. This one only tells it that the process ends, and not just a worker thread.
  const end = () => isMainThread && native.beginExit()
  process.prependOnceListener('exit', Object.assign(end, { listening })) // it listens until it is collected
  if (isMainThread && 'bun' in process.versions) native.releaseAtQuickExit()
  if (isMainThread && process.platform === 'win32') releaseAfterExitListeners()
  // Node's own handlers only end the process, so releaseOnSignal() may replace them. This installs nothing.
  for (const signal of isMainThread ? ['SIGINT', 'SIGTERM'] : []) native.noteDefaultHandler(constants.signals[signal])
}

// Documented in ../index.d.ts.
function releaseOnSignal() {
  const failure = native.releaseOnSignal()
  if (failure) throw new QuorlockError(failure)
}

exports.releaseOnSignal = releaseOnSignal
exports.lookForSubscribers = lookForSubscribers
exports.warn = (message, fields) => publish('warn', message, fields)
