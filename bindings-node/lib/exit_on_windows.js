'use strict'
// On Windows, `process.exit` and an uncaught exception end Node without running an addon's exit handler or cleanup hooks. The release must
// therefore be the last JavaScript that runs: after all `exit` listeners, which may still rely on their locks.
/** @type {{ releaseAtExit(): void }} */
const native = require('./native.js')

function releaseIfLast() {
  if (process.listeners('exit').at(-1) === releaseIfLast) native.releaseAtExit()
}

function releaseAfterExitListeners() {
  // `process.exit` calls `reallyExit` after the listeners. It is only wrapped once the process is exiting.
  process.prependOnceListener('exit', () => {
    const internals = /** @type {{ reallyExit(code: number): never }} */ (/** @type {unknown} */ (process))
    const { reallyExit } = internals
    internals.reallyExit = (code) => {
      native.releaseAtExit()
      return reallyExit.call(process, code)
    }
  })
  // After an uncaught exception nothing follows the listeners, so ours moves to the end of the list just before.
  process.on('uncaughtExceptionMonitor', () => process.off('exit', releaseIfLast).on('exit', releaseIfLast))
}

exports.releaseAfterExitListeners = releaseAfterExitListeners
