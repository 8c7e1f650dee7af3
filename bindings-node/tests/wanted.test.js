'use strict'
// `lease.wanted` tells a holder that somebody waits for its lock.
const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { once } = require('node:events')
const test = require('node:test')
const { Child, connect, fails, testbed, until } = require('./helpers.js')

const LONG = 60_000
const options = { ttl: 600_000, serverTimeout: 20_000 }
const aborted = (signal) => until(() => signal.aborted, LONG)

async function setUp(t) {
  const bed = await testbed(t)
  return { bed, client: connect(t, bed.urls, options), other: connect(t, bed.urls, options) }
}

// For each kind of lease: how a body runs under it, and a call that waits for it.
const kinds = {
  lock: [(client, name, body) => client.withLock(name, body)],
  'multi-lock': [(client, name, body) => client.withLockAll([`${name}/2`, name], body), (client, name) => client.withLock(name, () => {})],
  permit: [(client, name, body) => client.semaphore(name, 1).withLock(body)],
  reader: [(client, name, body) => client.rwLock(name).read.withLock(body), (client, name) => client.rwLock(name).write.withLock(() => {})],
  writer: [(client, name, body) => client.rwLock(name).write.withLock(body)],
  term: [(client, name, body) => client.election(name).run(body)],
  job: [(client, name, body) => client.runOnce(name, { keep: 0 }, body)],
  make: [(client, name, body) => client.getOrRun(name, () => null, body)],
  nested: [(client, name, body) => client.withLock(name, (within) => client.withLock(name, { within }, body))],
}

test('a waiter of any client aborts the signal of every kind of lease, which stays held', async (t) => {
  const { client, other } = await setUp(t)
  for (const [kind, [hold, wait = (each, name) => hold(each, name, () => {})]] of Object.entries(kinds)) {
    // In one client, the callers of `getOrRun` wait for a value and not for the lock.
    for (const waiter of kind === 'make' ? [other] : [other, client]) {
      const started = Promise.withResolvers()
      const held = hold(client, kind, async (lease) => {
        assert.equal(lease.wanted.aborted, false)
        started.resolve()
        await aborted(lease.wanted)
        assert.deepEqual([lease.wanted.reason.name, lease.held, lease.signal.aborted], ['AbortError', true, false])
        assert.ok(lease.wanted.reason.message.includes(JSON.stringify(lease.name)))
      })
      await Promise.race([started.promise, held])
      await Promise.all([held, wait(waiter, kind)])
    }
  }
})

test('an earlier waiter counts, and the listeners run in the context of the holder', async (t) => {
  const { client, other } = await setUp(t)
  const context = new AsyncLocalStorage()
  const lease = await context.run('holder', () => client.acquire('chat'))
  const controller = new AbortController()
  const waiting = other.acquire('chat', { signal: controller.signal })
  await until(async () => (await client.status('chat')).waiters > 0, LONG)
  const seen = await new Promise((resolve) => lease.wanted.addEventListener('abort', () => resolve(context.getStore())))
  assert.equal(seen, 'holder')
  controller.abort()
  await assert.rejects(waiting, { name: 'AbortError' })
  await lease.release()
  assert.equal(lease.wanted.aborted, true)
})

test('a try, an inspection, a loss and a release do not abort it', async (t) => {
  const { client, other } = await setUp(t)
  const [lost, released, unread] = await Promise.all(['lost', 'released', 'unread'].map((name) => client.acquire(name)))
  const signals = [lost.wanted, released.wanted]
  assert.equal(await other.tryAcquire('released'), null)
  await other.inspect('released')
  await other.breakLock('lost')
  await fails(lost.confirm(), 'QUORLOCK_LOST')
  await Promise.all([released.release(), unread.release()])
  signals.push(unread.wanted)
  await client.ping(LONG)
  assert.deepEqual(signals.map((signal) => signal.aborted), [false, false, false])
})

test('nothing is sent unless it is read', async (t) => {
  const { bed, client } = await setUp(t)
  await client.withLock('first', () => {})
  await bed.ask('monitor 0 start')
  await client.withLock('quiet', (lease) => [lease.signal, JSON.stringify(lease)])
  assert.equal((await bed.sent(0, 'quiet')).length, 2)
})

test('a holder that stops for a waiter ends a drain', async (t) => {
  const { client, other } = await setUp(t)
  const lease = await client.acquire('drained')
  const closed = client.close({ drain: LONG })
  const waiting = other.acquire('drained')
  await aborted(lease.wanted)
  assert.equal(await lease.release(), true)
  await Promise.all([closed, waiting])
})

test('a waiter that was killed earlier does not abort it, and a watch does not keep the process alive', async (t) => {
  const { bed, client, other } = await setUp(t)
  const lease = await client.acquire('chat')
  const waiter = new Child(t, bed.urls[0], (connectChild) => connectChild({ ttl: 600_000, serverTimeout: 20_000 }).acquire('chat'))
  await until(async () => (await client.status('chat')).waiters > 0, LONG)
  waiter.process.kill('SIGKILL')
  await once(waiter.process, 'exit')
  const { wanted } = lease
  const watch = async (connectChild) => console.log('wanted', (await connectChild({ ttl: 600_000, serverTimeout: 20_000 }).acquire('own')).wanted.aborted)
  const watcher = new Child(t, bed.urls[0], watch)
  await watcher.end()
  assert.deepEqual([watcher.lines, wanted.aborted], [['wanted false'], false])
  const waiting = other.acquire('chat')
  await aborted(wanted)
  await Promise.all([lease.release(), waiting])
})

test('if waiters would be invisible, asking is Invalid', async (t) => {
  const bed = await testbed(t)
  await bed.redis(0, 'ACL', 'SETUSER', 'default', 'resetchannels')
  const client = connect(t, bed.urls, options)
  const lease = await client.acquire('unseen')
  const reason = await (async () => (await aborted(lease.wanted), lease.wanted.reason))().catch((error) => error)
  assert.equal(reason.code, 'QUORLOCK_INVALID', reason.stack)
  assert.equal(lease.held, true)
})
