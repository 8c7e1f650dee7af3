'use strict'
// The package: what index.d.ts declares.
const { Client } = require('./lib/client.js')
const { Atomic, Transaction } = require('./lib/atomic.js')
const { Election } = require('./lib/election.js')
const { FenceGate } = require('./lib/fence.js')
const { MemoryServer } = require('./lib/memory.js')
const { Lease } = require('./lib/lease.js')
const { Lock, Semaphore } = require('./lib/lock.js')
const { QuorlockError, SharedFailureError } = require('./lib/error.js')
const { releaseOnSignal } = require('./lib/process.js')
const { RateLimit } = require('./lib/rate_limit.js')
const { RunOnce } = require('./lib/run_once.js')
const { ScheduledJob } = require('./lib/scheduled.js')
const { version } = require('./package.json')

module.exports = {
  Atomic, Client, Election, FenceGate, Lease, Lock, MemoryServer, QuorlockError, RateLimit, RunOnce, Semaphore, Transaction, version,
  releaseOnSignal, ScheduledJob, SharedFailureError,
}
