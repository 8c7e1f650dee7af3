'use strict'
// An option that is null counts as not given, so a program can pass its own optional settings on.
const assert = require('node:assert/strict')
const test = require('node:test')
const { types } = require('../lib/options.js')
const { connect, testbed } = require('./helpers.js')

const nulls = (kind, given) => Object.freeze({ ...Object.fromEntries(Object.keys(types[kind]).map((name) => [name, null])), ...given })

test('null selects the default', async (t) => {
  const client = connect(t, (await testbed(t)).urls, nulls('client', { ttl: 600_000 }))
  const isLong = (lease) => lease.remaining > 300_000
  assert.equal(await client.withLock('a', nulls('lock'), isLong), true)
  assert.equal(await client.withLock('a', Object.create({ ttl: 60_000, signal: null }), isLong), false)
  assert.deepEqual(await client.withLock('a', () => client.names(null)), ['a'])
  assert.equal(await client.election('b', nulls('election')).run(isLong, nulls('begin')), true)
  assert.equal(await client.runOnce('c', nulls('runOnceNow', { keep: 1000, busy: 'raise' }), isLong), true)
  assert.equal(await client.scheduled('d', { every: 60_000, ttl: null }).run(({ lease }) => isLong(lease), nulls('begin')), true)
  assert.equal((await client.rateLimit('e', nulls('rate', { limit: 5, per: 60_000 })).acquire(1, nulls('take'))).remaining, 4)
})

test('an unknown option is refused even if it is null', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  await assert.rejects(client.acquire('a', { tll: null }), /tll/)
})
