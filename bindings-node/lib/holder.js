'use strict'
// Who holds what, as the native half tells it, with dates and with null for what is not there.

function holderOf(holder) {
  return holder.since === undefined ? holder : { ...holder, since: new Date(holder.since) }
}

function lockOf(lock) {
  const { holder, fence = null } = lock
  return { ...lock, holder: holder ? holderOf(holder) : null, fence }
}

function statusOf({ lock, since, permits, rw, waiters, queue }) {
  return {
    lock: lockOf(lock),
    since: since === undefined ? null : new Date(since),
    permits: permits.map(holderOf),
    rw: rw.map(holderOf),
    waiters,
    queue: queue.map(holderOf),
  }
}

module.exports = { holderOf, lockOf, statusOf }
