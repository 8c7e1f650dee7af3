'use strict'
// What is run under a lease.
const { enter, leave, runAs } = require('./nesting.js')

// Runs `body`, then releases the lease, which `claim` has given. Gives how the body has ended, and the loss, if the lease was over before.
async function outcome(lease, claim, body) {
  const ended = { status: 'fulfilled', value: undefined, reason: undefined, loss: undefined }
  const running = enter(lease, claim)
  try {
    ended.value = await runAs(running, body, lease)
  } catch (reason) {
    ended.status = 'rejected'
    ended.reason = reason
  }
  leave(running)
  try {
    await lease.release()
  } catch (error) {
    // Any other failure is no news to the body's caller: the body ran under the lock, and what could not be released runs out.
    if (error.code === 'QUORLOCK_LOST') ended.loss = error
  }
  return ended
}

// The same, and gives what the body gave.
async function under(lease, claim, body) {
  return valueOf(await outcome(lease, claim, body))
}

function valueOf({ status, value, reason, loss }) {
  if (status === 'rejected') {
    attach(loss, reason)
    throw reason
  }
  if (loss === undefined) return value
  throw Object.defineProperty(loss, 'result', { value })
}

// The body's own error wins and stays what it is; the loss becomes its cause, unless it has one or is a loss itself.
function attach(loss, error) {
  const open = error instanceof Error && !('cause' in error) && Object.isExtensible(error)
  if (loss !== undefined && open && error.code !== loss.code) {
    Object.defineProperty(error, 'cause', { value: loss, writable: true, configurable: true })
  }
}

module.exports = { outcome, under, valueOf }
