'use strict'
// A transaction's handle belongs to one attempt. ended_handles.test.js tries each use after it.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, testbed } = require('./helpers.js')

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
