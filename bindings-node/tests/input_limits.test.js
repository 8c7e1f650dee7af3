'use strict'
// Oversized input is refused by its length.
const assert = require('node:assert/strict')
const test = require('node:test')
const { Client } = require('../index.js')

test('an oversized label, prefix or list of names is refused with a short message', async () => {
  const client = new Client('memory://input-limits')
  const huge = 'x'.repeat(50_000_000)
  const calls = [
    [/^label = "x{199}…: must be at most 256 bytes$/, () => client.acquire('a', { label: huge })],
    [/^label = "é{128}.*: must be at most 256 bytes$/, () => client.acquire('a', { label: 'é'.repeat(128) + 'é' })],
    [/^prefix = "x{199}…: must be at most 1024 bytes$/, () => new Client('memory://input-limits', { prefix: huge })],
    // A copy of this list would not fit in memory.
    [/^names\[0\] = "x{199}…: must be at most 1024 bytes$/, () => client.acquireAll(Array(1000).fill(huge))],
    [/^names = more than 1000 /, () => client.acquireAll(Array(1_000_000).fill('a'))],
  ]
  for (const [message, call] of calls) await assert.rejects(async () => call(), { code: 'QUORLOCK_INVALID', message })
  await client.close()
})
