import './lib/require.mjs'

export { ExecutionError, Lock, Redlock, Redlock as default, ResourceLockedError } from './lib/redlock.js'
