'use strict'
// What locks are used for: several at once, semaphores, readers and writers, elections, jobs that run once.
const assert = require('node:assert/strict')
const { getEventListeners, once } = require('node:events')
const test = require('node:test')
const { Worker } = require('node:worker_threads')
const ts = require('@typescript/typescript6')
const { Lease, QuorlockError } = require('../index.js')
const { Child, connect, fails, package_, sleep, testbed, until, within } = require('./helpers.js')

const patient = { serverTimeout: 2_000 }

async function clients(t, count = 1, servers = 1) {
  const bed = await testbed(t, servers)
  return [bed, ...Array.from({ length: count }, () => connect(t, bed.urls, patient))]
}

test('several locks are one lease, which is lost with the first of them', async (t) => {
  const [bed, a, b] = await clients(t, 2)
  const lease = await a.acquireAll(['x', 'y', 'z'], { label: 'three' })
  assert.ok(lease instanceof Lease)
  assert.deepEqual([lease.name, lease.names], ['x', ['x', 'y', 'z']])
  assert.deepEqual((await a.acquire('w')).names, ['w'])
  assert.equal(await b.tryAcquireAll(['z', 'free']), null)
  const busy = await fails(b.withLockAll(['z', 'free'], { wait: 500 }, () => assert.fail()), 'QUORLOCK_BUSY')
  assert.equal(busy.lockName, 'z')

  const { signal } = lease
  const lost = once(signal, 'abort')
  await b.breakLock('y')
  await fails(lease.confirm(), 'QUORLOCK_LOST')
  await lost
  assert.deepEqual([signal.reason.code, signal.reason.lockName, lease.lostReason], ['QUORLOCK_LOST', 'y', 'taken'])
  assert.equal(lease.held, false)
  await fails(lease.release(), 'QUORLOCK_LOST')
  const together = await b.withLockAll(['z', 'free', 'x', 'y'], (lease) => lease.names)
  assert.deepEqual(together, ['z', 'free', 'x', 'y'])
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{x}', 'lock:{y}', 'lock:{z}', 'lock:{free}')) === 0)
})

test('permits, readers and writers are taken as locks are', async (t) => {
  const [, a, b] = await clients(t, 2)
  const [pool, cache] = [a.semaphore('pool', 2), a.rwLock('cache')]
  assert.deepEqual([pool.name, cache.name, cache.read.name, cache.write.name], ['pool', 'cache', 'cache', 'cache'])
  for (const [lock, others] of [[pool, true], [cache.read, true], [cache.write, false]]) {
    const body = async (lease) => {
      lease.ensureHeld()
      const second = await lock.tryAcquire({ label: 'second' })
      assert.equal(second !== null, others)
      await second?.release()
      return lease
    }
    assert.equal((await lock.withLock(body)).held, false)
    assert.equal((await lock.withLock({ wait: 5_000, label: 'first' }, body)).held, false)
    const own = new Error('of the body')
    await assert.rejects(lock.withLock(() => { throw own }), own)
    await fails(lock.withLock(5_000, body), 'QUORLOCK_INVALID')
    const released = await lock.acquire()
    await released[Symbol.asyncDispose]()
    assert.equal(await released.release(), false)
  }

  assert.deepEqual(await pool.holders(), [])
  assert.equal(await pool.available(), 2)
  const permits = [await pool.acquire({ label: 'one' }), await b.semaphore('pool', 2).acquire()]
  assert.equal(await pool.tryAcquire(), null)
  assert.equal(await pool.available(), 0)
  const holders = await pool.holders()
  assert.deepEqual(holders.map(({ label }) => label).sort(), ['one', undefined])
  assert.ok(holders.every(({ pid, language, since }) => pid === process.pid && language === 'node' && since instanceof Date))
  await Promise.all(permits.map((permit) => permit.release()))
  const both = await a.semaphore('pool', 2, { n: 2 }).acquire()
  assert.equal(await pool.available(), 0)
  await both.release()
})

test('a writer becomes a reader, and no other writer comes between', async (t) => {
  const [bed, a, b] = await clients(t, 2)
  const writer = await a.rwLock('cache').write.acquire()
  const { signal } = writer
  const next = b.rwLock('cache').write.acquire()
  await until(async () => (await bed.redis(0, 'ZCARD', 'lock:{cache}:rw:queue')) === 1)
  const reader = await writer.downgrade()
  assert.deepEqual([reader.name, reader.fence, reader.held], ['cache', writer.fence, true])
  assert.deepEqual([writer.held, signal.aborted], [false, false])
  await fails(writer.confirm(), 'QUORLOCK_CLOSED')
  await fails(reader.downgrade(), 'QUORLOCK_INVALID')
  await reader.release()
  assert.ok((await next).fence > writer.fence)
})

test('run campaigns again after each loss, whatever the body makes of it', async (t) => {
  const [, a, b] = await clients(t, 2)
  const election = a.election('sched', { label: 'a' })
  const leases = []
  const ends = [
    (lease) => sleep(60_000, undefined, { signal: lease.signal }),
    (lease) => once(lease.signal, 'abort').then(() => 'too late'),
    (lease) => once(lease.signal, 'abort').then(() => lease.ensureHeld()),
    () => 'done',
  ]
  const led = election.run(async (lease) => {
    leases.push(lease)
    return await ends[leases.length - 1](lease)
  })
  for (let term = 1; term < ends.length; term++) {
    await until(() => leases.length === term)
    assert.equal((await b.election('sched').leader()).fence, leases.at(-1).fence)
    await b.breakLock('sched')
    await fails(leases.at(-1).confirm(), 'QUORLOCK_LOST')
  }
  assert.equal(await led, 'done')
  assert.ok(leases.every(({ fence }, i) => i === 0 || fence > leases[i - 1].fence))
  assert.equal(await election.leader(), null, 'it has resigned')
  const own = new Error('of the body')
  await assert.rejects(election.run(() => { throw own }), own)
  assert.equal(await election.leader(), null)
})

test('a watch tells who leads, until it is left', async (t) => {
  const [, a, b] = await clients(t, 2)
  const election = a.election('sched', { label: 'a', ttl: 20_000 })
  const seen = []
  const controller = new AbortController()
  let lease
  for await (const leader of b.election('sched').watch({ signal: controller.signal })) {
    seen.push(leader && [leader.fence, leader.holder.label])
    if (seen.length === 1) lease = await election.campaign()
    if (seen.length === 2) await lease.release()
    if (seen.length === 3) break
  }
  assert.deepEqual(seen, [null, [lease.fence, 'a'], null])
  assert.equal(getEventListeners(controller.signal, 'abort').length, 0)

  const rest = []
  for await (const leader of b.election('sched').watch({ signal: controller.signal })) {
    rest.push(leader)
    setTimeout(() => controller.abort(), 20)
  }
  for await (const leader of b.election('sched').watch({ signal: controller.signal })) rest.push(leader)
  assert.deepEqual(rest, [null], 'an abort ends the loop, now or before')
  assert.equal(getEventListeners(controller.signal, 'abort').length, 0)
  const closed = b.election('sched').watch()
  assert.equal((await closed.next()).value, null)
  await Promise.all([fails(closed.next(), 'QUORLOCK_CLOSED'), b.close()])
})

test('a job runs once, and everybody is given what it gave', async (t) => {
  const [, a, b] = await clients(t, 2)
  let runs = 0
  const job = async () => {
    runs++
    await sleep(50)
    return 'hello'
  }
  const calls = Array.from({ length: 20 }, (_, i) => (i % 2 ? a : b).runOnce('nightly', { keep: 60_000 }, job))
  for (const result of await Promise.all(calls)) assert.equal(result, 'hello')
  assert.equal(runs, 1)

  const nightly = a.runOnce('nightly', { keep: 60_000 })
  assert.equal(nightly.name, 'nightly')
  assert.equal(await nightly.result(), 'hello')
  assert.equal(await nightly.forget(), undefined)
  assert.equal(await nightly.result(), undefined)
  const bytes = Uint8Array.of(0, 255, 10)
  for (const [given, kept] of [[bytes, Buffer.from(bytes)], ['', ''], [null, null], [undefined, null]]) {
    assert.deepEqual(await nightly.run(() => given), kept)
    assert.deepEqual(await nightly.run(() => assert.fail()), kept)
    assert.deepEqual(await nightly.result(), kept)
    await nightly.forget()
  }
})

test('a job that has failed runs again', async (t) => {
  const [, a, b] = await clients(t, 2)
  const job = a.runOnce('nightly', { keep: 60_000 })
  const own = new Error('of the job')
  await assert.rejects(job.run(() => { throw own }), own)
  const lost = job.run(async (lease) => {
    await fails(b.runOnce('nightly', { keep: 60_000, wait: 0 }, () => assert.fail()), 'QUORLOCK_BUSY')
    await b.breakLock('nightly')
    assert.equal(lease.held, true, 'it does not know yet')
  })
  await fails(lost, 'QUORLOCK_LOST')
  assert.equal(await job.result(), undefined)
  assert.equal(`${await job.run(() => 'at last')}`, 'at last')
})

test('every wait can be aborted, and leaves nothing behind', async (t) => {
  const [bed, a, b] = await clients(t, 2)
  const held = [await a.acquireAll(['x', 'y']), await a.semaphore('pool', 1).acquire(), await a.rwLock('cache').write.acquire()]
  const { read, write } = b.rwLock('cache')
  const never = () => assert.fail('the body must not run')
  const waits = {
    acquireAll: (signal) => b.acquireAll(['free', 'y'], { signal }),
    withLockAll: (signal) => b.withLockAll(['free', 'y'], { signal }, never),
    permit: (signal) => b.semaphore('pool', 1).acquire({ signal }),
    read: (signal) => read.acquire({ signal }),
    write: (signal) => write.withLock({ signal }, never),
    campaign: (signal) => b.election('x').campaign({ signal }),
    run: (signal) => b.election('x').run(never, { signal }),
    'run of a job': (signal) => b.runOnce('x', { keep: 1 }).run(never, { signal }),
    runOnce: (signal) => b.runOnce('x', { keep: 1, signal }, never),
  }
  for (const [what, wait] of Object.entries(waits)) {
    await assert.rejects(wait(AbortSignal.abort('before')), { name: 'AbortError', cause: 'before' }, what)
    const controller = new AbortController()
    const waiting = wait(controller.signal)
    let ended = false
    waiting.catch(() => (ended = true))
    await until(async () => (await bed.redis(0, 'KEYS', '*:queue')).length > 0)
    assert.equal(ended, false, what)
    controller.abort('enough')
    await assert.rejects(waiting, { name: 'AbortError', code: 'ABORT_ERR', cause: 'enough' }, what)
    assert.equal(getEventListeners(controller.signal, 'abort').length, 0)
    await until(async () => (await bed.redis(0, 'KEYS', '*:queue')).length === 0)
  }
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{free}')) === 0)
  for (const lease of held) assert.equal(await lease.release(), true)
})

test('what is wrong is told by its name and value, before anything is sent', async (t) => {
  const [bed, client] = await clients(t)
  await client.ping(2_000)
  await bed.ask('monitor 0 start')
  const thrown = [
    [() => client.semaphore(42, 1), 'name = 42'],
    [() => client.semaphore('pool'), 'permits = undefined'],
    [() => client.semaphore('pool', 0), 'permits = 0'],
    [() => client.semaphore('pool', 1.5), 'permits = 1.5'],
    [() => client.semaphore('pool', 2 ** 32), 'permits = 4294967296'],
    [() => client.semaphore('pool', 4, { n: 0 }), 'n = 0'],
    [() => client.semaphore('pool', 4, { n: 5 }), 'n = 5'],
    [() => client.semaphore('pool', 4, { n: 2 ** 32 + 1 }), 'n = 4294967297'],
    [() => client.semaphore('pool', 4, { n: '2' }), 'n = "2"'],
    [() => client.semaphore('pool', 4, { take: 2 }), 'take = 2'],
    [() => client.rwLock(''), 'name = ""'],
    [() => client.election('sched', { lockDelay: -1 }), 'lockDelay = -1 ms'],
    [() => client.election('sched', { maxHold: 5 }), 'maxHold = 5'],
    [() => client.election('sched', { ttl: 1 }), 'ttl = 1 ms'],
    [() => client.election('sched').watch({ signal: 5 }), 'signal = 5'],
    [() => client.runOnce('nightly'), 'keep = undefined'],
    [() => client.runOnce('nightly', { keep: '1d' }), 'keep = "1d"'],
    [() => client.runOnce('nightly', { keep: 1e12 }), 'keep = 1000000000000 ms'],
    [() => client.runOnce('nightly', { keep: 1, atLeastFor: NaN }), 'atLeastFor = NaN ms'],
    [() => client.runOnce('nightly', { keep: 1, retryAfter: 1e12 }), 'retryAfter = 1000000000000 ms'],
    [() => client.runOnce('nightly', { keep: 1, maxHold: 5 }), 'maxHold = 5 ms'],
    [() => client.runOnce('nightly', { keep: 1, maxAttempts: 0 }), 'maxAttempts = 0'],
    [() => client.runOnce('nightly', { keep: 1, maxAttempts: 2 ** 32 }), 'maxAttempts = 4294967296'],
    [() => client.runOnce('nightly', { keep: 0, maxAttempts: 3 }), 'maxAttempts = 3'],
    [() => client.runOnce('nightly', { keep: 1, busy: 'wait' }), 'busy = "wait"'],
  ]
  for (const [call, text] of thrown) {
    assert.throws(call, (error) => error instanceof QuorlockError && error.code === 'QUORLOCK_INVALID' && error.message.startsWith(text), text)
  }
  const rejected = [
    [() => client.acquireAll('x'), 'names = "x"'],
    [() => client.acquireAll([]), 'names = []'],
    [() => client.tryAcquireAll(['x', 5]), 'names[1] = 5'],
    [() => client.tryAcquireAll(['x', 'x']), 'names = "x"'],
    [() => client.withLockAll(['x'], { wait: 5 }), 'body = undefined'],
    [() => client.semaphore('pool', 1).acquire({ ttl: 1 }), 'ttl = 1 ms'],
    [() => client.rwLock('cache').read.acquire({ wait: '5' }), 'wait = "5"'],
    [() => client.election('sched').run(), 'body = undefined'],
    [() => client.election('sched').campaign({ wait: 5 }), 'wait = 5'],
    [() => client.runOnce('nightly', { keep: 1 }, undefined), 'body = undefined'],
    [() => client.runOnce('nightly', {}, () => {}), 'keep = undefined'],
    [() => client.runOnce('nightly', { keep: 1 }).run(() => {}, { signal: 5 }), 'signal = 5'],
  ]
  for (const [call, text] of rejected) {
    const { message } = await fails(call(), 'QUORLOCK_INVALID')
    assert.ok(message.startsWith(text), `${message}: not ${text}`)
  }
  assert.equal(await bed.ask('monitor 0 count'), '0')
})

test('await using ends every kind of lease', async (t) => {
  const [bed] = await clients(t)
  const source = `async (connect) => {
    await using client = connect()
    for (const take of [
      () => client.acquireAll(['x', 'y']),
      () => client.semaphore('pool', 1).acquire(),
      () => client.rwLock('cache').write.acquire(),
      () => client.election('sched').campaign(),
    ]) {
      for (let round = 0; round < 2; round++) {
        await using lease = await take()
        lease.ensureHeld()
      }
    }
    console.log('end')
  }`
  const { outputText } = ts.transpileModule(`module.exports = ${source}`, { compilerOptions: { target: ts.ScriptTarget.ES2022 } })
  const child = new Child(t, bed.urls[0], `(connect) => { const module = {}; ${outputText}; return module.exports(connect) }`)
  await child.line('end')
  await child.end()
})

test('a process ends by itself when nobody waits, and nothing is rejected unseen', async (t) => {
  const [bed, client] = await clients(t)
  const child = new Child(t, bed.urls[0], async (connect) => {
    const client = connect()
    const election = client.election('sched')
    for await (const leader of election.watch()) {
      console.log('leader', leader)
      break
    }
    const left = election.watch() // nobody asks it for more
    await left.next()
    const lease = await election.campaign()
    lease.signal.addEventListener('abort', () => console.log('lost'))
    await client.acquireAll(['x', 'y'])
    await client.semaphore('pool', 2).acquire()
    await (await client.rwLock('cache').write.acquire()).downgrade()
    const failing = () => Promise.reject(new Error('of the body'))
    const ends = await Promise.allSettled([
      client.withLockAll(['a', 'b'], failing),
      client.election('other').run(failing),
      client.runOnce('nightly', { keep: 1_000 }, failing),
      client.election('sched').run(failing, { signal: AbortSignal.timeout(50) }),
    ])
    console.log('end', ...ends.map(({ reason }) => reason.message))
  })
  assert.equal(await child.line('end'), `end ${'of the body '.repeat(3)}The operation was aborted`)
  const ended = performance.now()
  within((await child.end()).at - ended, -1_000, 2_000)
  assert.equal(await client.election('sched').leader(), null, 'what it held is released')
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{x}', 'lock:{y}', 'lock:{pool}:semaphore', 'lock:{cache}:rw'), 0)
})

test('a watch keeps the process alive while somebody waits for it', async (t) => {
  const [bed, client] = await clients(t)
  const child = new Child(t, bed.urls[0], async (connect) => {
    for await (const leader of connect().election('sched').watch()) {
      console.log(leader ? 'somebody' : 'nobody')
      if (leader) break
    }
  })
  await child.line('nobody')
  await sleep(300)
  await client.election('sched').campaign()
  await child.line('somebody')
  await child.end()
})

test('a worker thread that was terminated waits for nothing any more', async (t) => {
  const [bed, client] = await clients(t)
  const held = await client.acquire('x')
  const script = `
    const { Client } = require(${JSON.stringify(package_)})
    const { parentPort } = require('node:worker_threads')
    const client = new Client('${bed.urls[0]}', { serverTimeout: 2_000 })
    const run = async () => {
      const watch = client.election('x').watch()
      await watch.next()
      watch.next()
      client.election('x').run(() => {})
      client.runOnce('x', { keep: 1 }, () => {})
      client.acquireAll(['x', 'y'])
      parentPort.postMessage('waiting')
    }
    run()
  `
  const worker = new Worker(script, { eval: true })
  await once(worker, 'message')
  await until(async () => (await bed.redis(0, 'ZCARD', 'lock:{x}:queue')) > 0)
  await worker.terminate()
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{x}:queue')) === 0)
  assert.equal(await held.release(), true)
  await until(async () => (await bed.ask('clients 0')) === '1') // ours
})
