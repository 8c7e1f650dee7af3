'use strict'
// The features of quorlock's Node.js API.
const { HOLDER_TTL_MS, KEEP_MS, check, installed, nextJob, nextUser, nothing, ownNames, serve } = require('./driver.js')

/** @type {typeof import('quorlock')} */
const { Client, version } = installed('quorlock')
const serverTimeout = JSON.parse(process.argv[2]).server_timeout_ms
/** @type {Map<number, import('quorlock').Client>} */
const clients = new Map()
/** @type {import('quorlock').Lease[]} */
const held = []

/** @param {Promise<import('quorlock').Lease>} acquiring */
const pair = async (acquiring) => check(await (await acquiring).release())

/** @param {import('./driver.js').Setup} setup @param {number} caller @returns {import('./driver.js').Call} */
function makeCall(setup, caller) {
  const { key, size, script } = setup
  const client = clients.getOrInsertComputed(setup.port, (port) => new Client(`redis://127.0.0.1:${port}`, { serverTimeout }))
  const atomic = client.atomic()
  const own = `${key}/${caller}`
  const names = ownNames(setup, caller)
  const rate = { limit: setup.limit, per: setup.per_ms, strict: Boolean(setup.strict) }
  switch (setup.feature) {
    case 'lock':
      return () => pair(client.acquire(own))
    case 'lock-callback':
      return () => client.withLock(own, nothing)
    case 'multi-lock':
      return () => client.withLockAll(names, nothing)
    case 'semaphore':
      return () => pair(client.semaphore(key, size).acquire())
    case 'hold-permit':
      return async () => held.push(await client.semaphore(key, size).acquire({ ttl: HOLDER_TTL_MS }))
    case 'read-lock':
      return () => pair(client.rwLock(key).read.acquire())
    case 'hold-reader':
      return async () => held.push(await client.rwLock(key).read.acquire({ ttl: HOLDER_TTL_MS }))
    case 'write-lock':
      return () => pair(client.rwLock(own).write.acquire())
    case 'rate-limit': {
      const limiter = client.rateLimit(key, rate)
      return async () => check((await limiter.take()).allowed)
    }
    case 'user-limits':
      return async () => check((await client.rateLimit(nextUser(setup), rate).take()).allowed)
    case 'new-job':
    case 'cached-job': {
      const result = 'x'.repeat(size)
      return async () => check((await client.runOnce(nextJob(setup), { keep: KEEP_MS }, async () => result))?.length === size)
    }
    case 'transaction':
      return () =>
        atomic.transaction(names, async (transaction) => {
          for (const name of names) transaction.queue('SET', name, Number(await transaction.get(name)) + 1)
        })
    case 'script':
      return async () => check((await atomic.eval(names, script)) === size)
    default:
      throw new Error(`unknown feature: ${setup.feature}`)
  }
}

void serve(`quorlock ${version}`, makeCall)
