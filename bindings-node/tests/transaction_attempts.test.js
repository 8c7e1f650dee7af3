'use strict'
// A transaction's handle belongs to one attempt.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, testbed } = require('./helpers.js')

test('an earlier handle cannot touch the retry', async (t) => {
  const bed = await testbed(t, 1)
  const atomic = connect(t, bed.urls, { serverTimeout: 10_000 }).atomic()
  const kept = []
  async function assertEnded(tx) {
    assert.throws(() => tx.queue('INCR', 'n'), { code: 'QUORLOCK_INVALID' })
    await fails(tx.get('a'), 'QUORLOCK_INVALID')
    await fails(tx.read('GET', 'a'), 'QUORLOCK_INVALID')
  }
  await atomic.transaction(['a'], async (tx) => {
    await Promise.all([tx.get('a'), tx.get('b'), ...kept.map(assertEnded)])
    kept.push(tx)
    tx.queue('INCR', 'n')
    if (tx.attempt < 3) await bed.redis(0, 'INCR', 'a')
    if (tx.attempt === 1) throw new Error('sold out')
  })
  await Promise.all(kept.map(assertEnded))
  assert.deepEqual(kept.map((tx) => tx.attempt), [1, 2, 3])
  assert.equal(await bed.redis(0, 'GET', 'n'), '1')
})

test('reads that the body has started succeed after it, but cannot queue', async (t) => {
  const bed = await testbed(t, 1)
  const atomic = connect(t, bed.urls, { serverTimeout: 10_000 }).atomic()
  const reads = await atomic.transaction(['a'], (tx) =>
    ['a', 'b', 'c'].map(async (key) => {
      assert.equal(await tx.get(key), null)
      assert.throws(() => tx.queue('INCR', key), { code: 'QUORLOCK_INVALID' })
    }),
  )
  await Promise.all(reads)
})
