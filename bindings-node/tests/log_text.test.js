'use strict'
// A lock's name stays text in a warning.
const assert = require('node:assert/strict')
const { once } = require('node:events')
const test = require('node:test')
const { Client } = require('../index.js')

test('a warning escapes line breaks, terminal controls and changes of direction', { timeout: 60_000 }, async (t) => {
  // Log events do not keep a process alive.
  const timer = setInterval(() => {}, 1000)
  t.after(() => clearInterval(timer))
  const client = new Client('memory://log-text')
  const name = 'größe\n\u0085\u009b2J\u2028\u202e'
  const warned = once(process, 'warning')
  await client.acquire(name)
  await client.breakLock(name)
  assert.ok((await warned)[0].message.includes(String.raw`name="größe\n\u{85}\u{9b}2J\u{2028}\u{202e}"`))
  await client.close()
})
