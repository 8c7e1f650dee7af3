'use strict'
// `memory://NAME`, and the faults that a test can inject into it.
const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Client, MemoryServer } = require('../index.js')

test('each injected fault takes effect', { timeout: 60_000 }, async () => {
  const server = new MemoryServer(new URL('memory://test'))
  const client = new Client(server.url, { serverTimeout: 500 })
  const limit = client.rateLimit('a', { limit: 1, per: 3_600_000 })
  server.dropAnswers(1)
  await assert.rejects(limit.take(), { code: 'QUORLOCK_UNAVAILABLE' })
  assert.equal((await limit.take()).allowed, false)
  server.clockForward(3_600_000)
  assert.equal((await limit.take()).allowed, true)
  const [lease, other] = [await client.acquire('a'), await client.acquire('b')]
  server.clockBack(600_000)
  assert.ok((await client.inspect('a')).remaining > 600_000)
  server.freeze()
  await assert.rejects(lease.confirm(), { code: 'QUORLOCK_UNAVAILABLE' })
  server.thaw()
  await lease.confirm()
  server.expire('a')
  assert.deepEqual([lease.signal.aborted, other.held], [true, true])
  server.reset()
  assert.equal(other.held, false)
  await client.close()
})

test('invalid arguments are refused by name', () => {
  const server = new MemoryServer('wrong')
  for (const [message, call] of [
    [/^name = /, () => new MemoryServer('a b')],
    [/^count = /, () => server.dropAnswers(1.5)],
    [/^by = /, () => server.clockForward(-1)],
  ]) {
    assert.throws(call, { code: 'QUORLOCK_INVALID', message })
  }
})
