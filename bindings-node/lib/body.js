'use strict'
// What is run under a lease.
const { inside } = require('./nesting.js')

// Runs `body`, then releases the lease, which `claim` has given. Gives how the body has ended, and the loss, if the lease was over before.
async function outcome(lease, claim, body) {
  try {
    return { status: 'fulfilled', value: await inside(lease, claim, () => body(lease)), reason: undefined, loss: await lossOf(lease) }
  } catch (reason) {
    return { status: 'rejected', value: undefined, reason, loss: await lossOf(lease) }
  }
}

// The same, and gives what the body gave.
async function under(lease, claim, body) {
  const { status, value, reason, loss } = await outcome(lease, claim, body)
  if (status === 'rejected') {
    attach(loss, reason)
    throw reason
  }
  if (loss === undefined) return value
  throw Object.defineProperty(loss, 'result', { value })
}

// Releases the lease and gives the loss, if it was lost. Any other failure is no news to the body's caller: the body ran
// under the lock, and what could not be released runs out.
async function lossOf(lease) {
  try {
    await lease.release()
  } catch (error) {
    if (error.code === 'QUORLOCK_LOST') return error
  }
}

// The body's own error wins and stays what it is; the loss becomes its cause, unless it has one or is a loss itself.
function attach(loss, error) {
  const open = error instanceof Error && !('cause' in error) && Object.isExtensible(error)
  if (loss !== undefined && open && error.code !== loss.code) {
    Object.defineProperty(error, 'cause', { value: loss, writable: true, configurable: true })
  }
}

module.exports = { outcome, under }
