'use strict'
// `getOrRun`: single-flight across processes, with the value in the caller's store.
const assert = require('node:assert/strict')
const { AsyncLocalStorage } = require('node:async_hooks')
const { once } = require('node:events')
const { existsSync, mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const { QuorlockError, SharedFailureError } = require('../index.js')
const { Child, connect, fails, testbed, until, warnings } = require('./helpers.js')

const LONG = 60_000
const never = () => assert.fail('it must not be called')
const miss = () => null

async function setUp(t) {
  const bed = await testbed(t)
  return { bed, client: connect(t, bed.urls, { ttl: 600_000, serverTimeout: 20_000 }) }
}

// Starts a call whose `make` lasts until it is told how to end.
async function making(client, name, { options, read = miss } = {}) {
  const [started, end] = [Promise.withResolvers(), Promise.withResolvers()]
  const result = client.getOrRun(name, options, read, (lease) => (started.resolve(lease), end.promise))
  return { lease: await Promise.race([started.promise, result]), result, ...end }
}

// Returns once the calls that were started before have missed and reached the core, which serves calls in order.
async function queued(client) {
  await new Promise(setImmediate)
  await client.ping(LONG)
}

test('a hit does not contact the server, even on a closed client', async (t) => {
  const { bed, client } = await setUp(t)
  await client.ping(LONG)
  await bed.ask('monitor 0 start')
  for (const value of ['a', 0, '', false, NaN]) assert.equal(await client.getOrRun('hit', async () => value, never), value)
  assert.deepEqual(await bed.sent(0, 'hit'), [])
  await client.close()
  assert.equal(await client.getOrRun('hit', () => 1, never), 1)
  await fails(client.getOrRun('hit', miss, never), 'QUORLOCK_CLOSED')
})

test('bad arguments are refused before read runs', async (t) => {
  const { client } = await setUp(t)
  const calls = [
    [/^name = /, '', never, never],
    [/^name = /, ['a'], never, never],
    [/^ttl = /, 'a', { ttl: -1 }, never, never],
    [/^wait = /, 'a', { wait: NaN }, never, never],
    [/^keep = /, 'a', { keep: 1 }, never, never],
    [/^within = /, 'a', { within: { ensureHeld() {} } }, never, never],
    [/^read = /, 'a', {}, Promise.resolve(1), never],
    [/^make = /, 'a', never],
    [/^make = /, 'a', never, function* () {}],
    [/^options = /, 'a', never, never, { ttl: 1_000 }],
  ]
  for (const [message, ...given] of calls) await assert.rejects(client.getOrRun(...given), { code: 'QUORLOCK_INVALID', message })
  await assert.rejects(client.getOrRun('a', { signal: AbortSignal.abort() }, never, never), { name: 'AbortError' })
})

test('of many callers in two clients, one runs make, in its own context, and the others read', async (t) => {
  const { bed, client } = await setUp(t)
  const clients = [client, connect(t, bed.urls, { ttl: 600_000, serverTimeout: 20_000 })]
  const context = new AsyncLocalStorage()
  let [stored, runs] = [undefined, 0]
  const call = (caller) => context.run(caller, () => {
    const read = async () => stored && `${stored} for ${context.getStore()}`
    return clients[caller % 2].getOrRun('page', read, async (lease) => {
      runs++
      await lease.confirm()
      stored = 'page'
      return read()
    })
  })
  const callers = Array.from({ length: 200 }, (_, caller) => caller)
  assert.deepEqual(await Promise.all(callers.map(call)), callers.map((caller) => `page for ${caller}`))
  assert.equal(runs, 1)
  assert.ok(clients.every((each) => each.stats().acquired <= 1))
})

test('if make stores nothing, every caller runs its own, one at a time', async (t) => {
  const { client } = await setUp(t)
  let running = 0
  const call = (caller) => client.getOrRun('nothing', miss, async (lease) => {
    assert.equal(++running, 1)
    await lease.confirm()
    running--
    return caller
  })
  assert.deepEqual(await Promise.all([1, 2, 3, 4].map(call)), [1, 2, 3, 4])
})

test('those who waited for a make that fails get its error as the cause, unless they find a value', async (t) => {
  const { client } = await setUp(t)
  for (const thrown of [new RangeError('revoked'), 'a string', undefined]) {
    const first = await making(client, 'token')
    let stored
    const failing = [1, 2].map(() => fails(client.getOrRun('token', miss, never), 'QUORLOCK_CONFLICT'))
    const finding = client.getOrRun('token', () => stored, never)
    await queued(client)
    stored = 'found'
    first.reject(thrown)
    await assert.rejects(first.result, (error) => error === thrown)
    for (const error of await Promise.all(failing)) {
      assert.ok(error instanceof SharedFailureError && error instanceof QuorlockError)
      assert.deepEqual([error.cause, error.lockName], [thrown, 'token'])
      assert.match(error.message, thrown instanceof Error ? /revoked/ : /a value of type/)
    }
    assert.equal(await finding, 'found')
  }
  assert.equal(await client.getOrRun('token', miss, () => 'again'), 'again')
})

test('an error of read is only its caller’s', async (t) => {
  const { client } = await setUp(t)
  const [own, secondRead] = [new Error('of read'), Promise.withResolvers()]
  let reads = 0
  const first = client.getOrRun('row', () => (++reads === 1 ? null : secondRead.promise), never)
  await until(() => reads === 2, LONG)
  const second = client.getOrRun('row', miss, () => 'made')
  await queued(client)
  secondRead.reject(own)
  await assert.rejects(first, own)
  assert.equal(await second, 'made')
})

test('an abort or a timeout ends only the caller that waits', async (t) => {
  const { client } = await setUp(t)
  const [first, controller] = [await making(client, 'slow'), new AbortController()]
  let stored
  const aborted = client.getOrRun('slow', { signal: controller.signal }, miss, never)
  const patient = client.getOrRun('slow', () => stored, never)
  await queued(client)
  controller.abort('gone')
  await assert.rejects(aborted, { name: 'AbortError', cause: 'gone' })
  for (const wait of [0, 20]) await fails(client.getOrRun('slow', { wait }, miss, never), 'QUORLOCK_BUSY')
  first.resolve((stored = 'made'))
  assert.deepEqual([await first.result, await patient], ['made', 'made'])
})

test('if the caller that runs make is cancelled, the next one takes its turn', async (t) => {
  const { client } = await setUp(t)
  for (const passesSignal of [true, false]) {
    const controller = new AbortController()
    const first = await making(client, 'cancelled', { options: passesSignal ? { signal: controller.signal } : {} })
    const second = client.getOrRun('cancelled', miss, () => 'second')
    await queued(client)
    controller.abort(passesSignal ? new Error('the client has left') : undefined)
    first.reject(controller.signal.reason)
    await assert.rejects(first.result, controller.signal.reason)
    assert.equal(await second, 'second')
  }
})

test('after a loss, the next caller goes, and the first one fails with its result', async (t) => {
  const { client } = await setUp(t)
  const first = await making(client, 'lost')
  const second = client.getOrRun('lost', miss, ({ fence }) => fence)
  await client.breakLock('lost')
  await fails(first.lease.confirm(), 'QUORLOCK_LOST')
  assert.ok((await second) > first.lease.fence)
  first.resolve('late')
  assert.equal((await fails(first.result, 'QUORLOCK_LOST')).result, 'late')
})

test('a caller that holds the name behaves as a nested lock does', async (t) => {
  const { client } = await setUp(t)
  const warned = warnings(t)
  const nested = await client.getOrRun('tree', miss, async (within) => {
    const other = client.getOrRun('leaf', miss, () => 'leaf')
    const inner = await client.getOrRun('tree', { within }, miss, ({ fence }) => fence === within.fence)
    assert.deepEqual(warned('tree'), [])
    await fails(client.getOrRun('tree', { wait: 20 }, miss, never), 'QUORLOCK_BUSY')
    assert.match(warned('tree')[0].message, /possible deadlock/)
    return [inner, await other, within.held]
  })
  assert.deepEqual(nested, [true, 'leaf', true])
})

test('make must finish its work, but read may find a stream', async (t) => {
  const { client } = await setUp(t)
  await fails(client.getOrRun('lazy', miss, () => [1].values().map(String)), 'QUORLOCK_INVALID')
  const found = [null, new ReadableStream()]
  assert.ok((await client.getOrRun('lazy', () => found.shift(), never)) instanceof ReadableStream)
})

test('a drain lets make and its nested calls finish, ends the waiters, and serves hits', async (t) => {
  const { client } = await setUp(t)
  const [started, proceed] = [Promise.withResolvers(), Promise.withResolvers()]
  const first = client.getOrRun('drained', miss, async () => {
    started.resolve()
    await proceed.promise
    return client.getOrRun('inner', miss, () => 'made')
  })
  await started.promise
  const waiter = fails(client.getOrRun('drained', miss, never), 'QUORLOCK_CLOSED')
  await queued(client)
  const closed = client.close({ drain: LONG })
  await waiter
  assert.equal(await client.getOrRun('drained', () => 'hit', never), 'hit')
  await fails(client.getOrRun('other', miss, never), 'QUORLOCK_CLOSED')
  proceed.resolve()
  assert.equal(await first, 'made')
  await closed
})

for (const stores of [true, false]) {
  test(`after kill -9 ${stores ? 'after' : 'before'} the store, make ${stores ? 'does not run' : 'runs'} again`, async (t) => {
    const { bed, client } = await setUp(t)
    const folder = mkdtempSync(join(tmpdir(), 'quorlock-'))
    t.after(() => rmSync(folder, { recursive: true }))
    const file = join(folder, 'charge')
    const script = (connectChild, path, writes) => connectChild({ ttl: 3_000 }).getOrRun('charge', () => null, async () => {
      await new Promise((resolve) => process.stdin.once('data', resolve) && console.log('making'))
      if (writes) require('node:fs').writeFileSync(path, 'first')
      process.kill(process.pid, 'SIGKILL')
    })
    const child = new Child(t, bed.urls[0], script, { args: [file, stores] })
    await child.line('making')
    const second = client.getOrRun('charge', () => (existsSync(file) ? readFileSync(file, 'utf8') : null), () => 'second')
    await until(async () => (await client.status('charge')).waiters > 0, LONG)
    child.process.stdin.write('\n')
    assert.deepEqual(await once(child.process, 'exit'), [null, 'SIGKILL'])
    assert.equal(await second, stores ? 'first' : 'second')
  })
}
