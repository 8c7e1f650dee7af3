'use strict'
// The names in use, and their holders and waiters.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, testbed, until } = require('./helpers.js')

test('names and status show holders and waiters', async (t) => {
  const { urls } = await testbed(t)
  const [client, other] = [connect(t, urls), connect(t, urls, { label: 'worker' })]
  const permits = other.semaphore('orders/1', 5)
  const leases = [await other.acquire('orders/1'), await permits.acquire(), await permits.acquire()]
  for (const name of ['orders/1', 'cache']) leases.push(await other.rwLock(name).read.acquire())
  const waiter = client.withLock('orders/1', () => {})
  await until(async () => (await client.status('orders/1')).waiters === 1)

  const status = await client.status('orders/1')
  assert.deepEqual([status.lock.held, status.lock.fence], [true, leases[0].fence])
  for (const { since } of [status, status.lock.holder, ...status.permits, ...status.rw, ...status.queue]) {
    assert.ok(Math.abs(Date.now() - since.getTime()) < 60_000)
  }
  assert.deepEqual([status.permits, status.rw].map((all) => all.map(({ label }) => label)), [['worker', 'worker'], ['worker']])
  assert.deepEqual(status.queue.map(({ pid, language }) => [pid, language]), [[process.pid, 'node']])
  assert.deepEqual([await client.names(), await client.names('orders/')], [['cache', 'orders/1'], ['orders/1']])

  await Promise.all([waiter, ...leases.map((lease) => lease.release())])
  assert.deepEqual(await client.names(), [])
  assert.deepEqual(await client.status('unused'), { lock: await client.inspect('unused'), since: null, permits: [], rw: [], waiters: 0, queue: [] })
})

test('status refuses an empty name', async (t) => {
  const client = connect(t, 'memory://monitoring')
  await assert.rejects(client.status(''), { code: 'QUORLOCK_INVALID', message: /name = / })
})

test("a lease's JSON has its name, fencing token and state, but not its owner token", async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls, { ttl: 600_000, serverTimeout: 10_000 })
  const logged = (lease) => JSON.parse(JSON.stringify({ lease })).lease
  const lease = await client.acquire('job')
  const { remaining, ...state } = logged(lease)
  assert.deepEqual(state, { name: 'job', fence: lease.fence, held: true })
  assert.ok(remaining > 0 && remaining <= 600_000)
  await client.breakLock('job')
  await assert.rejects(lease.confirm(), { code: 'QUORLOCK_LOST' })
  assert.deepEqual(logged(lease), { name: 'job', fence: lease.fence, held: false, remaining: 0, lostReason: 'taken' })
  const exported = await client.acquire('job')
  await exported.export()
  assert.deepEqual(logged(exported), { name: 'job', fence: exported.fence, held: false, remaining: 0 })
})
