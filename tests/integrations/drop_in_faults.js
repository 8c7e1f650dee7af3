'use strict'
// The Node.js cells of test_drop_in_faults.py. Prints `ready`, starts all calls at the next line of input, and prints their outcomes as JSON.
const { once } = require('node:events')
const { createRequire } = require('node:module')
const { join } = require('node:path')

const load = createRequire(join(__dirname, '../../bindings-node/index.js'))
const { Redis } = load('ioredis')
const ours = load('quorlock/redlock')

const ttl = 120_000
const url = new URL(process.argv[2])
const place = { host: url.hostname, port: Number(url.port) }
const options = url.protocol === 'redis:' ? place : { sentinels: [place], name: url.pathname.slice(1) }
const redlock5 = { original: load('redlock5').default, 'drop-in': ours.default }
const libraries = {
  'redlock 4': { original: load('redlock4'), 'drop-in': ours.Redlock4 },
  'redlock 5': redlock5,
  'redlock 5 with BullMQ': redlock5,
  'redlock 5 with few retries': redlock5,
}
const clientOptions = {
  'redlock 5 with BullMQ': { maxRetriesPerRequest: null },
  'redlock 5 with few retries': { maxRetriesPerRequest: 8 }, // about 11 s, where the default lasts for over a minute
}

// Each prepares a cell, and returns the call that meets the fault.
const calls = {
  acquire: async (redlock, name) => () => redlock.acquire([name], ttl),
  extend: (redlock, name) => redlock.acquire([name], ttl).then((lock) => () => lock.extend(2 * ttl)),
  release: (redlock, name) => redlock.acquire([name], ttl).then((lock) => () => redlock.release(lock)),
  using: async (redlock, name) => () => redlock.using([name], ttl, async () => {}),
}

async function main() {
  const cells = []
  for (const [library, sides] of Object.entries(libraries)) {
    for (const [side, Redlock] of Object.entries(sides)) {
      for (const [call, prepare] of Object.entries(calls)) {
        if (call === 'using' && library === 'redlock 4') continue
        const name = [library, call, side].join('/')
        const client = new Redis({ ...options, ...clientOptions[library] }).on('error', () => {})
        const redlock = new Redlock([client], { retryCount: 0 })
        await client.ping()
        await redlock.release(await redlock.acquire([name], ttl))
        cells.push([name, await prepare(redlock, name)])
      }
    }
  }
  console.log('ready')
  await once(process.stdin, 'data')
  const outcomes = cells.map(([name, call]) => call().then(() => [name, 'ok'], (error) => [name, error.name]))
  process.stdout.write(`${JSON.stringify(Object.fromEntries(await Promise.all(outcomes)))}\n`, () => process.exit())
}

main()
