'use strict'
// The protocol of the Node.js feature workers (../../README.md). A rejection in any call ends the worker.
const { createRequire } = require('node:module')
const { createInterface } = require('node:readline')

/**
 * @typedef {{ feature: string, port: number, tasks: number, key: string, size: number, names: number, strict: number, limit: number,
 *   per_ms: number, script: string }} Setup
 * @typedef {() => Promise<unknown>} Call
 */

const TTL_MS = 30_000
const KEEP_MS = 600_000
// Holders outlast the run without a renewal.
const HOLDER_TTL_MS = 3_600_000

// In this folder, a plain require('quorlock') would load the repository instead of the installed package.
const installed = createRequire(`${process.env.NODE_PATH}/`)
let serial = 0

/** @param {Setup} setup @param {number} caller */
const ownNames = ({ key, names }, caller) => Array.from({ length: names }, (_, number) => `${key}/${caller}/${number}`)
/** @param {Setup} setup */
const nextUser = ({ key, size }) => `${key}/${serial++ % size}`
/** @param {Setup} setup */
const nextJob = ({ key, feature }) => (feature === 'new-job' ? `${key}/${serial++}` : key)
const nothing = async () => {}

/** @param {boolean} succeeded */
function check(succeeded) {
  if (!succeeded) throw new Error('a call was refused, or returned a wrong result')
}

/** @param {Call} call @param {number} least @param {number} deadline */
async function repeat(call, least, deadline) {
  let count = 0
  for (; count < least || performance.now() < deadline; count++) await call()
  return count
}

/** @param {string} info @param {(setup: Setup, caller: number) => Call} makeCall */
async function serve(info, makeCall) {
  console.log(JSON.stringify({ event: 'ready', info: `${info}, Node.js ${process.versions.node}` }))
  /** @type {Call[]} */
  let calls = []
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line)
    if (command.cmd === 'setup') {
      calls = Array.from({ length: command.tasks }, (_, caller) => makeCall(command, caller))
      console.log('{}')
    } else {
      const deadline = performance.now() + command.ms
      const counts = await Promise.all(calls.map((call) => repeat(call, command.n, deadline)))
      console.log(JSON.stringify({ calls: counts.reduce((sum, count) => sum + count) }))
    }
  }
  process.exit(0)
}

module.exports = { HOLDER_TTL_MS, KEEP_MS, TTL_MS, check, installed, nextJob, nextUser, nothing, ownNames, serve }
