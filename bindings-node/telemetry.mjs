import './lib/require.mjs'

export * from './lib/telemetry.js'
