'use strict'
// The Node.js worker of single_flight.py. Its argument is the port of Redis.
const { createRequire } = require('node:module')
const { createInterface } = require('node:readline')
const { setTimeout: sleep } = require('node:timers/promises')

// From here, the name `quorlock` would mean this repository.
const installed = createRequire(`${process.env.NODE_PATH?.split(':')[0]}/`)
/** @type {typeof import('quorlock')} */
const { Client } = installed('quorlock')
const { Redis } = installed('ioredis')
const { Mutex } = installed('redis-semaphore')

const MAKE_MS = 10
const HITS = 20_000
const HIT_ROUNDS = 15
const url = `redis://127.0.0.1:${process.argv[2]}`
const store = new Redis(url)
const client = new Client(url)
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

/** @typedef {(name: string, read: () => Promise<string | null>, make: () => Promise<string>) => Promise<string>} GetOrRun */

/** @type {GetOrRun} */
async function byHand(name, read, make) {
  const value = await read()
  if (value !== null) return value
  // With the default timeout of 10 s, the last callers could fail.
  const mutex = new Mutex(store, name, { acquireTimeout: 600_000 })
  await mutex.acquire()
  try {
    return (await read()) ?? (await make())
  } finally {
    await mutex.release()
  }
}

/**
 * Holds every caller back after its first miss, until the command to go.
 * @param {{ way: string, key: string, callers: number }} command
 */
async function stampede({ way, key, callers }) {
  /** @type {PromiseWithResolvers<void>[]} */
  const [allMissed, go] = [Promise.withResolvers(), Promise.withResolvers()]
  let misses = 0
  async function read() {
    const value = await store.get(key)
    if (misses < callers) {
      if (++misses === callers) allMissed.resolve()
      await go.promise
    }
    return value
  }
  async function make() {
    await store.incr(`${key}/runs`)
    await sleep(MAKE_MS)
    await store.set(key, 'made')
    return 'made'
  }
  /** @type {GetOrRun} */
  const getOrRun = way === 'quorlock' ? (...words) => client.getOrRun(...words) : byHand
  const results = Promise.all(Array.from({ length: callers }, () => getOrRun(`${key}/lock`, read, make)))
  await allMissed.promise
  console.log(JSON.stringify('missed'))
  await lines.next()
  go.resolve()
  return results
}

/** Returns the microseconds of a call, in the fastest round. @param {() => Promise<string>} call */
async function fastest(call) {
  let best = Infinity
  for (let round = 0; round < HIT_ROUNDS; round++) {
    const started = performance.now()
    for (let i = 0; i < HITS; i++) await call()
    best = Math.min(best, ((performance.now() - started) / HITS) * 1000)
  }
  return best
}

/** Returns the microseconds that a hit adds to a `read` that does nothing. */
async function hits() {
  const read = async () => 'value'
  const make = () => Promise.reject(new Error('make ran'))
  return { promises: (await fastest(() => client.getOrRun('pages/home', { wait: 5000 }, read, make))) - (await fastest(read)) }
}

async function main() {
  for await (const line of lines) {
    const command = JSON.parse(line)
    console.log(JSON.stringify(command.cmd === 'hit' ? await hits() : await stampede(command)))
  }
  store.disconnect()
  await client.close()
}

main()
