'use strict'
// A body that waits for a lock that it holds gets a warning immediately.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, sleep, testbed, until, warnings } = require('./helpers.js')

const deadlocks = (warned, name) => warned(name).filter(({ message }) => message.includes('held by the very code that waits'))

test('a body that waits for its own lock gets a warning when the wait begins', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const warned = warnings(t)
  const never = () => assert.fail('the body must not run')
  const waits = {
    acquire: (signal) => client.acquire('job', { signal }),
    withLock: (signal) => client.withLock('job', { signal }, never),
    acquireAll: (signal) => client.acquireAll(['free', 'job'], { signal }),
    runOnce: (signal) => client.runOnce('job', { keep: 1, signal }, never),
    campaign: (signal) => client.election('job').campaign({ signal }),
    run: (signal) => client.election('job', { wait: 0 }).run(never, { signal }),
  }
  const bodies = {
    withLock: (body) => client.withLock('job', body),
    withLockAll: (body) => client.withLockAll(['other', 'job'], body),
    runOnce: (body) => client.runOnce('job', { keep: 0 }, body),
    attempt: (body) => client.runOnce('job', { keep: 0 }).attempt(body),
    run: (body) => client.election('job').run(body),
  }
  let count = 0
  for (const [what, run] of Object.entries(bodies)) {
    await run(async () => {
      await sleep(1)
      for (const [wait, begin] of Object.entries(waits)) {
        const controller = new AbortController()
        const waiting = assert.rejects(begin(controller.signal), { name: 'AbortError' })
        assert.equal(deadlocks(warned, 'job').length, ++count, `${wait} in ${what}`)
        controller.abort()
        await waiting
      }
      // These calls do not wait.
      assert.equal(await client.tryAcquire('job'), null)
      await fails(client.acquire('job', { wait: 0 }), 'QUORLOCK_BUSY')
      assert.equal(deadlocks(warned, 'job').length, count)
      const { message } = await fails(client.acquire('job', { wait: 500 }), 'QUORLOCK_BUSY')
      assert.match(message, /this client already holds it/)
      assert.equal(deadlocks(warned, 'job').length, ++count)
    })
  }
})

test('other callers get no warning, and no call is refused', async (t) => {
  const bed = await testbed(t)
  const [client, other] = [connect(t, bed.urls), connect(t, bed.urls)]
  const nonBlocking = connect(t, bed.urls, { wait: 0 })
  const warned = warnings(t)
  let later
  await client.withLock('job', async (lease) => {
    await client.withLock('another', () => {})
    await fails(other.acquire('job', { wait: 500 }), 'QUORLOCK_BUSY')
    await client.withLock('pool', () => client.semaphore('job', 1).withLock(() => client.rwLock('job').write.withLock(() => {})))
    await nonBlocking.withLock('job2', () => fails(nonBlocking.acquire('job2'), 'QUORLOCK_BUSY'))
    later = (async () => {
      await until(() => !lease.held)
      return await client.withLock('job', () => 'later')
    })()
  })
  assert.equal(await later, 'later')
  await client.withLock('job', async (lease) => {
    await lease.release()
    await client.withLock('job', () => {})
  })
  assert.deepEqual(['job', 'job2', 'another', 'pool'].flatMap((name) => deadlocks(warned, name)), [])

  // A call that is not awaited gets the lock when the body has ended.
  let started
  await client.withLock('job', () => void (started = client.withLock('job', () => 'after the body')))
  assert.equal(await started, 'after the body')
  assert.equal(deadlocks(warned, 'job').length, 1)
})

test('nested permits, readers and writers get a warning only if they cannot be admitted', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const warned = warnings(t)
  const [two, one] = [client.semaphore('pool', 3, { n: 2 }), client.semaphore('pool', 3)]
  const { read, write } = client.rwLock('cache')
  const nested = [
    [one, [one], 0],
    [two, [one], 0],
    [one, [one, one], 0],
    [two, [two], 1],
    [two, [one, one], 1],
    [read, [read, read], 0],
    [read, [write], 1],
    [write, [read], 1],
    [write, [write], 1],
  ]
  for (const [i, [outer, inner, expected]] of nested.entries()) {
    const before = deadlocks(warned, outer.name).length
    const descend = async ([next, ...rest]) => {
      if (next === undefined) return
      const last = rest.length === 0 && expected > 0
      if (last) await fails(next.acquire({ wait: 500 }), 'QUORLOCK_BUSY')
      else await next.withLock(() => descend(rest))
    }
    await outer.withLock(() => descend(inner))
    assert.equal(deadlocks(warned, outer.name).length - before, expected, `${i}`)
  }
})
