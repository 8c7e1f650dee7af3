'use strict'
// `within` with functions, signals and queues. The scenarios cover what all languages share.
const assert = require('node:assert/strict')
const { once } = require('node:events')
const test = require('node:test')
const { connect, fails, testbed, warnings } = require('./helpers.js')

test('only the call that passes the lease enters, whatever async context another call has', async (t) => {
  const bed = await testbed(t)
  const [client, warned, order] = [connect(t, bed.urls), warnings(t), []]
  let unrelated
  await client.withLock('account', async (within) => {
    assert.equal(await client.withLock('account', { within }, (inner) => inner.fence), within.fence)
    assert.deepEqual(warned('account'), [])
    unrelated = client.withLock('account', () => order.push('unrelated'))
    await client.withLockAll(['account'], { within }, (inner) => inner.confirm())
    order.push('holder')
  })
  await unrelated
  assert.deepEqual(order, ['holder', 'unrelated'])
})

test('a loss aborts a signal that was read before the nesting, and the nested one', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const outer = await client.acquire('job')
  const aborted = [once(outer.signal, 'abort')]
  const inner = await client.acquire('job', { within: outer })
  aborted.push(once(inner.signal, 'abort'))
  await client.breakLock('job')
  await fails(outer.confirm(), 'QUORLOCK_LOST')
  await Promise.all(aborted)
})

test('an imitation of a lease is refused as within', async (t) => {
  const client = connect(t, 'memory://within')
  const within = { ensureHeld() {} }
  assert.match((await fails(client.acquire('job', { within }), 'QUORLOCK_INVALID')).message, /^within = .*must be a lease/)
  await fails(client.runOnce('job', { keep: 1, within }, assert.fail), 'QUORLOCK_INVALID')
})

test('reentrant is refused, because ignoring it would deadlock', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  await assert.rejects(client.withLock('job', { reentrant: true }, assert.fail), { code: 'QUORLOCK_INVALID', message: /`within`.* one at a time/ })
})
