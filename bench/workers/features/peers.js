'use strict'
// The same features with ioredis, redis-semaphore, redlock and rate-limiter-flexible.
const { readFileSync } = require('node:fs')
const { HOLDER_TTL_MS, KEEP_MS, TTL_MS, check, installed, nextJob, nextUser, nothing, ownNames, serve } = require('./driver.js')

const { Redis } = installed('ioredis')
const { RateLimiterRedis } = installed('rate-limiter-flexible')
const { Mutex, Semaphore } = installed('redis-semaphore')
const { default: Redlock } = installed('redlock')

/** @type {Map<string, import('ioredis').Redis>} */
const connections = new Map()

/** @param {number} port @param {number | 'shared'} owner */
const connect = (port, owner) => connections.getOrInsertComputed(`${port}/${owner}`, () => new Redis(port, '127.0.0.1'))

/** @param {{ acquire(): Promise<void>, release(): Promise<void> }} lock */
async function pair(lock) {
  await lock.acquire()
  await lock.release()
}

/** @param {import('ioredis').Redis} redis @param {string} name @param {() => Promise<string>} job */
async function runOnce(redis, name, job) {
  let value = await redis.get(name)
  if (value !== null) return value
  const mutex = new Mutex(redis, name)
  await mutex.acquire()
  try {
    value = await redis.get(name)
    if (value === null) await redis.set(name, (value = await job()), 'PX', KEEP_MS)
    return value
  } finally {
    await mutex.release()
  }
}

/** @param {import('ioredis').Redis} redis a connection that no other caller uses, as WATCH requires @param {string[]} names */
async function increment(redis, names) {
  await redis.watch(names)
  const multi = redis.multi()
  for (const name of names) multi.set(name, Number(await redis.get(name)) + 1)
  check((await multi.exec())?.every(([error]) => error === null) === true)
}

/** @param {import('./driver.js').Setup} setup @param {number} caller @returns {import('./driver.js').Call} */
function makeCall(setup, caller) {
  const { key, size } = setup
  const redis = connect(setup.port, setup.feature === 'transaction' ? caller : 'shared')
  const redlock = new Redlock([redis])
  const own = `${key}/${caller}`
  const names = ownNames(setup, caller)
  // An acquire evicts the holders that are older than its own lockTimeout, so every caller needs the holders' TTL.
  const semaphore = () => new Semaphore(redis, key, size, { lockTimeout: HOLDER_TTL_MS })
  switch (setup.feature) {
    case 'lock':
      return () => pair(new Mutex(redis, own))
    case 'lock-callback':
      return () => redlock.using([own], TTL_MS, nothing)
    case 'multi-lock':
      return () => redlock.using(names, TTL_MS, nothing)
    case 'semaphore':
      return () => pair(semaphore())
    case 'hold-permit':
      return () => semaphore().acquire()
    case 'rate-limit':
    case 'user-limits': {
      // consume rejects if the limit refuses.
      const limiter = new RateLimiterRedis({ storeClient: redis, points: setup.limit, duration: setup.per_ms / 1000 })
      return setup.feature === 'rate-limit' ? () => limiter.consume(key) : () => limiter.consume(nextUser(setup))
    }
    case 'new-job':
    case 'cached-job': {
      const result = 'x'.repeat(size)
      return async () => check((await runOnce(redis, nextJob(setup), async () => result)).length === size)
    }
    case 'transaction':
      return () => increment(redis, names)
    case 'script':
      redis.defineCommand('benchmarkScript', { lua: setup.script })
      return async () => check((await redis.benchmarkScript(size, names)) === size)
    default:
      throw new Error(`unknown feature: ${setup.feature}`)
  }
}

const { dependencies } = JSON.parse(readFileSync(`${process.env.NODE_PATH}/../package.json`, 'utf8'))
void serve(Object.entries(dependencies).map((entry) => entry.join(' ')).join(', '), makeCall)
