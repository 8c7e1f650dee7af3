'use strict'
// Results reach JavaScript in batches, and a short lease has no native object of its own. A program must notice neither.
const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const diagnostics = require('node:diagnostics_channel')
const { once } = require('node:events')
const test = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { Child, connect, fails, testbed, until } = require('./helpers.js')
const { database } = require('./operations.js')
const { fencedTransaction } = require('../lib/sql.js')

const options = { ttl: 600_000, serverTimeout: 20_000 }
const range = (length) => Array.from({ length }, (_, number) => number)

test('each of many concurrent calls gets its own result, in any form', async (t) => {
  const client = connect(t, (await testbed(t)).urls, options)
  const atomic = client.atomic()
  const caller = async (number) => {
    const lease = await client.acquire(`lock/${number}`)
    const limit = 1_000 + number
    const { fullAfter, ...decision } = await client.rateLimit(`limit/${number}`, { limit, per: 1e9 }).take(number + 1)
    assert.deepEqual(decision, { allowed: true, remaining: 999, retryAfter: 0, limit })
    assert.ok(fullAfter > 0)
    assert.equal(await atomic.eval(['key'], 'return tonumber(ARGV[1])', [number]), number)
    assert.equal((await fails(client.acquire(`lock/${number}`, { wait: 0 }), 'QUORLOCK_BUSY')).lockName, `lock/${number}`)
    assert.equal(await client.tryAcquire(`lock/${number}`), null)
    assert.equal(await lease.release(), true)
    assert.deepEqual(lease.names, [`lock/${number}`])
  }
  await Promise.all(range(600).map(caller))
})

test('results that arrive while the event loop is blocked are all delivered', async (t) => {
  const client = connect(t, (await testbed(t)).urls, options)
  const calls = range(1_000).map((number) => client.acquire(`lock/${number}`))
  while (client.stats().holding < calls.length);
  assert.deepEqual((await Promise.all(calls)).map(({ names }) => names[0]), range(1_000).map((number) => `lock/${number}`))
})

test('a released lease keeps its own state, however soon it was released and however late it is used', async (t) => {
  const client = connect(t, (await testbed(t)).urls, options)
  const leases = []
  for (const number of range(100)) leases.push(await client.withLockAll([`b/${number}`, `a/${number}`], { label: `job ${number}` }, (lease) => lease))
  const slow = await client.withLock('slow', (lease) => sleep(50, lease))
  await client.withLock('other', async (lease) => fencedTransaction(await database(), lease, () => {}))
  await sleep(50)
  const expected = await fails(slow.confirm(), 'QUORLOCK_CLOSED')
  for (const [number, lease] of leases.entries()) {
    assert.deepEqual([lease.held, await lease.release(), lease.names], [false, false, [`b/${number}`, `a/${number}`]])
    const error = await fails(lease.confirm(), 'QUORLOCK_CLOSED')
    assert.deepEqual([error.transactionOutcome, expected.transactionOutcome], ['unknown', 'unknown'])
  }
})

test('a released lease that the program keeps does not keep another client connected', async (t) => {
  const bed = await testbed(t)
  const script = async (connectChild) => {
    globalThis.kept = await connectChild({ ttl: 600_000, serverTimeout: 20_000 }).ping().then(async () => {
      const clients = [connectChild({ ttl: 600_000, serverTimeout: 20_000 }), connectChild({ ttl: 600_000, serverTimeout: 20_000 })]
      const leases = []
      for (const client of [...clients, ...clients]) leases.push(await client.withLock('a', (lease) => lease))
      await clients[0].close()
      return leases[2]
    })
    setInterval(globalThis.gc, 20)
    console.log('released')
  }
  await new Child(t, bed.urls[0], script, { flags: ['--expose-gc'] }).line('released')
  await until(async () => !(await bed.redis(0, 'CLIENT', 'LIST')).includes('quorlock'), 60_000)
})

test('a client is collected although the package was loaded while timers were faked', async (t) => {
  const bed = await testbed(t)
  const script = `
    const { mock } = require('node:test')
    mock.timers.enable({ apis: ['setTimeout'] })
    const { Client } = require(${JSON.stringify(require.resolve('..'))})
    mock.timers.reset()
    new Client(${JSON.stringify(bed.urls[0])}, ${JSON.stringify(options)}).withLock('a', () => {}).then(() => console.log('released'))
    setInterval(globalThis.gc, 20)`
  const child = spawn(process.execPath, ['--expose-gc', '-e', script], { stdio: ['ignore', 'pipe', 'inherit'] })
  t.after(() => child.kill())
  await once(child.stdout, 'data')
  await until(async () => !(await bed.redis(0, 'CLIENT', 'LIST')).includes('quorlock'), 60_000)
})

test('a new subscriber gets the info event of a call that is already under way', async (t) => {
  const bed = await testbed(t)
  const [client, other] = [connect(t, bed.urls, options), connect(t, bed.urls, options)]
  const [started, end] = [Promise.withResolvers(), Promise.withResolvers()]
  const first = other.runOnce('job', { keep: 600_000 }, () => (started.resolve(), end.promise))
  await started.promise
  const second = client.runOnce('job', { keep: 600_000 }, () => assert.fail('it ran twice'))
  const [events, native] = [[], require('../lib/native.js')]
  const [listenToMore, listener] = [t.mock.method(native, 'listenToMore'), (event) => events.push(event)]
  diagnostics.subscribe('quorlock:info', listener)
  t.after(() => diagnostics.unsubscribe('quorlock:info', listener))
  assert.equal(listenToMore.mock.callCount(), 1)
  end.resolve('done')
  assert.deepEqual([await first, await second], ['done', 'done'])
  await until(() => events.some(({ message, name }) => name === 'job' && message.startsWith('skipping')), 60_000)
})
