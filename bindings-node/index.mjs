import './lib/require.mjs'
import quorlock from './index.js'

export const {
  Atomic, Client, Election, FenceGate, Lease, Lock, MemoryServer, QuorlockError, RateLimit, RunOnce, Semaphore, Transaction, version,
  releaseOnSignal, ScheduledJob, SharedFailureError,
} = quorlock
