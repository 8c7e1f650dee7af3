'use strict'
// A lease's `signal` that is first read after the lease has ended.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, sleep, testbed, until } = require('./helpers.js')

// Reads the signal's state and reason synchronously.
const seen = ({ signal }) => [signal.aborted, signal.reason?.code, signal.reason?.lockName]

test('the signal of a lost lease is already aborted, however the lease was lost', async (t) => {
  const bed = await testbed(t)
  const [client, other, closed] = [1, 2, 3].map(() => connect(t, bed.urls))
  const expired = await client.acquire('expired', { ttl: 800, renew: false })
  await until(() => !expired.held)
  assert.deepEqual(seen(expired), [true, 'QUORLOCK_LOST', 'expired'])
  assert.equal(expired.signal, expired.signal)
  await assert.rejects(sleep(60_000, undefined, { signal: expired.signal }), { cause: expired.signal.reason })

  // The event loop is blocked until after the deadline.
  const slept = await client.acquire('slept', { ttl: 800, renew: false })
  const end = performance.now() + 850
  while (performance.now() < end);
  assert.deepEqual(seen(slept), [true, 'QUORLOCK_LOST', 'slept'])

  const taken = await client.acquire('taken')
  await other.breakLock('taken')
  await fails(taken.confirm(), 'QUORLOCK_LOST')
  assert.deepEqual(seen(taken), [true, 'QUORLOCK_LOST', 'taken'])

  const left = await closed.acquire('closed')
  await closed.close()
  assert.deepEqual(seen(left), [true, 'QUORLOCK_LOST', 'closed'])
  assert.equal(left.lostReason, 'closed')
})

test('the signal of a released lease is never aborted', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const lease = await client.acquire('job')
  await lease.release()
  const given = await client.acquire('given')
  await given.export()
  const writer = await client.rwLock('cache').write.acquire()
  const reader = await writer.downgrade()
  const ended = [lease, given, writer]
  for (const each of ended) assert.deepEqual(seen(each), [false, undefined, undefined])
  await client.close()
  assert.deepEqual(seen(reader), [true, 'QUORLOCK_LOST', 'cache'])
  for (const each of ended) assert.equal(each.signal.aborted, false)
})
