'use strict'
// Locks stay taken while their work runs: through close(), its drain, and garbage collection.
const assert = require('node:assert/strict')
const { EventEmitter, once } = require('node:events')
const { Readable } = require('node:stream')
const test = require('node:test')
const { Child, connect, fails, sleep, testbed, until } = require('./helpers.js')

const bodies = {
  withLock: (client, body) => client.withLock('job', body),
  runOnce: (client, body) => client.runOnce('job', { keep: 1_000 }, body),
  election: (client, body) => client.election('job').run(body),
  acquire: (client, body) => client.acquire('job').then((lease) => body(lease).finally(() => lease.release())),
  // What `await using` does.
  async using(client, body) {
    const lease = await client.acquire('job')
    const dispose = lease[Symbol.asyncDispose]
    await body(lease)
    await dispose.call(lease)
  },
}

for (const [name, run] of Object.entries(bodies)) {
  test(`close leaves the lock of ${name} until its work ends`, async (t) => {
    const bed = await testbed(t)
    const [client, events] = [connect(t, bed.urls), new EventEmitter()]
    const job = run(client, (lease) => (events.emit('begun', lease), once(events, 'end'))).catch((error) => error.code)
    const [lease] = await once(events, 'begun')
    await client.close({ drain: 50 })
    assert.equal(lease.signal.reason.code, 'QUORLOCK_LOST')
    assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 1)
    events.emit('end')
    assert.equal(await job, { withLock: 'QUORLOCK_LOST', acquire: 'QUORLOCK_LOST', runOnce: 'QUORLOCK_LOST', election: 'QUORLOCK_CLOSED' }[name])
    assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 0)
  })
}

test('an exit after close releases the lock of a function that was still running', async (t) => {
  const bed = await testbed(t)
  const service = (connect) => {
    const client = connect()
    client.withLock('job', async () => {
      await client.close({ drain: 50 })
      process.exit()
    })
  }
  await new Child(t, bed.urls[0], service).end()
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 0)
})

test('a collected lease is renewed, its signal still reports a loss, and the exit releases it', async (t) => {
  const bed = await testbed(t)
  const service = async (connect) => {
    const collected = new Set()
    require('node:diagnostics_channel').subscribe('quorlock:warn', ({ message, name }) => message.includes('dropped') && collected.add(name))
    const client = connect({ ttl: 3_000 })
    const signals = await Promise.all([{}, { renew: false }].map((options, i) => client.acquire(`watched/${i}`, options).then(({ signal }) => signal)))
    await new Promise((resolve) => void connect({ ttl: 3_000 }).withLock('job', () => (resolve(), new Promise(() => {}))))
    while (collected.size < 3) await new Promise((resolve) => setTimeout(resolve, 10, global.gc()))
    const reasons = () => signals.map(({ reason }) => reason?.message.replace(/.*(garbage-collected|was lost).*/, '$1') ?? 'held').join()
    while (!signals[1].aborted) await new Promise(setImmediate)
    console.log('collected', reasons())
    signals[0].onabort = () => console.log('aborted', reasons())
    process.stdin.resume()
  }
  const child = new Child(t, bed.urls[0], service, { flags: ['--expose-gc'] })
  assert.equal(await child.line('collected'), 'collected held,garbage-collected')
  await until(async () => (await bed.redis(0, 'PTTL', 'lock:{job}')) < 2_500)
  await until(async () => (await bed.redis(0, 'PTTL', 'lock:{job}')) > 2_500)
  await connect(t, bed.urls).breakLock('watched/0')
  assert.equal(await child.line('aborted'), 'aborted was lost,garbage-collected')
  child.process.stdin.end()
  await child.end()
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 0)
})

test('the end of a worker thread releases a lease whose client it has dropped too', async (t) => {
  const bed = await testbed(t)
  const service = (_, path, url) => {
    const source = `
      let isCollected = false
      require('node:diagnostics_channel').subscribe('quorlock:warn', () => (isCollected = true))
      const { workerData } = require('node:worker_threads')
      new (require(workerData.path).Client)(workerData.url, { ttl: 600_000 }).acquire('job').then(() => {})
      const timer = setInterval(() => (isCollected ? clearInterval(timer) : gc()), 10)`
    new (require('node:worker_threads').Worker)(source, { eval: true, workerData: { path, url } }).on('exit', () => console.log('ended'))
    process.stdin.resume()
  }
  await new Child(t, bed.urls[0], service, { args: [require.resolve('..'), bed.urls[0]], flags: ['--expose-gc'] }).line('ended')
  assert.deepEqual([await bed.redis(0, 'EXISTS', 'lock:{job}:fence'), await bed.redis(0, 'EXISTS', 'lock:{job}')], [1, 0])
})

test("a drain continues a holder's acquire that began before it, and no other", async (t) => {
  const bed = await testbed(t)
  const [client, other] = [connect(t, bed.urls), connect(t, bed.urls)]
  const stock = await other.acquire('stock')
  const job = client.withLock('order', async () => await client.withLock('stock', () => 'shipped'))
  const stranger = client.acquire('stock').catch((error) => error.code)
  await until(async () => (await other.inspect('stock')).waiters === 2)
  const closing = client.close({ drain: 60_000 })
  assert.equal(await stranger, 'QUORLOCK_CLOSED')
  await stock.release()
  assert.equal(await job, 'shipped')
  await closing
})

test('a disposal rejects only with a loss that the program has not been given', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const [lose, lost] = [() => client.breakLock('job'), { code: 'QUORLOCK_LOST' }]
  const notices = [
    (lease) => lose().then(() => assert.rejects(lease.confirm(), lost)),
    (lease) => lose().then(() => assert.rejects(lease.extend(), lost)),
    (lease) => lose().then(() => assert.rejects(lease.release(), lost)),
    (lease) => lose(lease.signal),
    (within) => assert.rejects(client.withLock('job', { within }, (inner) => lose().then(() => inner.confirm())), lost),
  ]
  for (const notice of [...notices, lose]) {
    const lease = await client.acquire('job')
    const dispose = lease[Symbol.asyncDispose]
    await notice(lease)
    await (notice === lose ? assert.rejects(dispose.call(lease), lost) : dispose.call(lease))
  }
})

test('a block cannot begin with a lost lease, whose lock is then freed', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls, { ttl: 600_000 })
  const lease = await client.acquire('job')
  await client.close()
  assert.throws(() => lease[Symbol.asyncDispose], { code: 'QUORLOCK_LOST' })
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{job}')) === 0)
})

test("a drain admits a holder's calls from its callbacks, until its function ends", async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const styles = {
    timer: (work) => new Promise((resolve) => setImmediate(() => resolve(work()))),
    'a promise that is awaited later': async (work) => {
      const started = sleep(1).then(work)
      await Promise.allSettled([started])
      return await started
    },
    stream: (work) => Readable.from([1]).map(work).toArray().then(([result]) => result),
  }
  const [keepsDraining, ended] = [await client.acquire('other'), Promise.withResolvers()]
  let closing, afterwards
  await client.withLock('order', async () => {
    closing = client.close({ drain: 60_000 })
    for (const [style, run] of Object.entries(styles)) {
      assert.equal(await run(() => client.withLock('stock', () => 'taken')), 'taken', style)
      assert.equal(await run(() => client.runOnce(style, { keep: 1_000 }, () => 7)), 7, style)
      assert.equal(await run(() => client.election('leader').run(() => 'led')), 'led', style)
    }
    afterwards = ended.promise.then(() => client.acquire('stock'))
  })
  ended.resolve()
  await fails(afterwards, 'QUORLOCK_CLOSED')
  await keepsDraining.release()
  await closing
})

test('a drain ends although each job of a poller starts the next', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const [secondRuns, firstHasEnded] = [Promise.withResolvers(), Promise.withResolvers()]
  let closing, second
  await client.withLock('job 1', async () => {
    closing = client.close({ drain: 60_000 })
    second = client.withLock('job 2', async () => {
      secondRuns.resolve()
      await firstHasEnded.promise
      await fails(client.withLock('job 3', () => {}), 'QUORLOCK_CLOSED')
    })
    await secondRuns.promise
  })
  firstHasEnded.resolve()
  await second
  await closing
})

test('a drain admits the holder of a bare lease if it passes that lease, and otherwise says so', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const within = await client.acquire('order')
  const closing = client.close({ drain: 60_000 })
  assert.match((await fails(client.acquire('stock'), 'QUORLOCK_CLOSED')).message, /`within`/)
  assert.equal(await client.withLock('stock', { within }, () => 'taken'), 'taken')
  assert.equal(await client.runOnce('mail', { keep: 1_000, within }, () => 7), 7)
  assert.equal(await client.election('leader').run(() => 'led', { within }), 'led')
  await within.release()
  await closing
})

test('a timer that outlives its function keeps neither the lease nor the client', async (t) => {
  const bed = await testbed(t)
  const service = async (connect) => {
    const lock = async (client) => [new WeakRef(client), await client.withLock('job', startTimer)]
    const references = await lock(connect())
    while (references.some((reference) => reference.deref())) {
      await new Promise((resolve) => setTimeout(resolve, 10))
      global.gc()
    }
    console.log('collected')
    process.exit()

    function startTimer(lease) {
      setInterval(Date.now, 60_000)
      return new WeakRef(lease)
    }
  }
  await new Child(t, bed.urls[0], service, { flags: ['--expose-gc'] }).line('collected')
})

test("leaving the client's block waits for a running drain", async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const lease = await client.acquire('job')
  const closed = [client.close({ drain: 60_000 }), client[Symbol.asyncDispose]()]
  await lease.confirm()
  await lease.confirm()
  assert.equal(await lease.release(), true)
  await Promise.all(closed)
})

for (const drain of [0, 1_000]) {
  test(`close with a drain of ${drain} ms takes effect beside the first call`, async (t) => {
    const bed = await testbed(t)
    const busy = await connect(t, bed.urls).acquire('busy')
    for (let turns = 0; turns < 20; turns++) {
      const client = connect(t, bed.urls)
      const waiter = client.acquire('busy', { wait: 60_000 }).catch((error) => error.code)
      for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate)
      await client.close({ drain })
      await assert.rejects(client.acquire('free'), { code: 'QUORLOCK_CLOSED' })
      assert.equal(await waiter, 'QUORLOCK_CLOSED')
    }
    await busy.release()
  })
}
