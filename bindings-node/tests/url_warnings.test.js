'use strict'
// Warnings about a URL, which the core logs while it creates the client.
const assert = require('node:assert/strict')
const { once } = require('node:events')
const test = require('node:test')
const { Client } = require('../index.js')

test('the first client of a process warns of a repeated ZooKeeper scheme', async (t) => {
  // Log events do not keep a process alive.
  const timer = setTimeout(() => {}, 60_000)
  t.after(() => clearTimeout(timer))
  // It is never used, so it looks up no host.
  const client = new Client('zk://127.0.0.1:1,zk://127.0.0.1:2')
  const [warning] = await once(process, 'warning')
  assert.match(warning.message, /is read as the chroot/)
  await client.close()
})
