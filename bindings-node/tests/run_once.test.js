'use strict'
// Run-once jobs: how their results are stored, and what their callers get. The rest is in uses.test.js and the scenarios.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, testbed, until, warnings } = require('./helpers.js')

const keep = 60_000

async function workers(t) {
  const bed = await testbed(t)
  return [connect(t, bed.urls), connect(t, bed.urls), bed]
}

test('a job runs once whatever it returns, and all callers get the same result', async (t) => {
  const [a, b] = await workers(t)
  const when = new Date(0)
  const given = [
    ['text', 'text'],
    ['', ''],
    [Uint8Array.of(0, 255), Buffer.from([0, 255])],
    [undefined, null],
    [null, null],
    [{ sent: 3, to: ['Ada', null] }, { sent: 3, to: ['Ada', null] }],
    [42, 42],
    [0, 0],
    [false, false],
    [[], []],
    [{ when, left: undefined }, { when: when.toJSON() }],
    ['half \ud800', 'half \ud800'],
  ]
  for (const [i, [value, kept]] of given.entries()) {
    let runs = 0
    const job = async () => {
      runs++
      return value
    }
    const calls = [a, b, a].map((client) => client.runOnce(`mail/${i}`, { keep }, job))
    for (const result of await Promise.all(calls)) assert.deepEqual(result, kept)
    assert.deepEqual(await b.runOnce(`mail/${i}`, { keep }).result(), kept)
    assert.equal(runs, 1)
  }
})

test('a result that cannot be stored reaches the caller that ran the job, and later callers get an error', async (t) => {
  const [a, b] = await workers(t)
  const warned = warnings(t)
  const [cycle, failing] = [{}, { toJSON: () => { throw new Error('no way') } }]
  cycle.self = cycle
  const long = 'x'.repeat(65_537)
  const odd = {
    bigint: 5n,
    deep: { n: 5n },
    cycle,
    failing,
    symbol: Symbol('x'),
    mean: { mean: NaN },
    long,
    longJson: { long },
    map: new Map([['secret', 1]]),
    set: [new Set([1])],
    promise: [Promise.resolve(1)],
    bytes: [Buffer.from('a')],
    error: new Error('secret'),
    generator: [(function* () { yield 1 })()],
    headers: new Headers({ a: 'b' }),
  }
  for (const [name, value] of Object.entries(odd)) {
    const job = a.runOnce(name, { keep })
    assert.deepEqual(await job.attempt(() => value), { how: 'ran', value }, name)
    for (const call of [() => job.result(), () => b.runOnce(name, { keep }, () => assert.fail())]) {
      assert.match((await fails(call(), 'QUORLOCK_INVALID')).message, /has already run, but its result was not stored/, name)
    }
    await until(() => warned(name).length > 0)
    assert.deepEqual(warned(name).map(({ message, cause }) => [message.includes('cannot be stored'), /secret|^$/.test(cause)]), [[true, false]], name)
  }
  assert.match(warned('failing')[0].cause, /no way/)
  await a.runOnce('fits', { keep }, () => long.slice(1))
  assert.equal(await b.runOnce('fits', { keep }, () => assert.fail()), long.slice(1))
})

test('objects that JSON keeps whole are stored', async (t) => {
  const [a, b] = await workers(t)
  const converted = Object.assign(new Map([['a', 1]]), { toJSON: () => ({ a: 1 }) })
  const tagged = new (class { id = 1; [Symbol.toStringTag] = 'File'; get size() { throw new Error('not loaded') } })()
  const intact = [tagged, {}, [], Object.create(null), new (class Empty { a })(), new Date(0), Object(1), converted]
  for (const client of [a, b]) assert.deepEqual(await client.runOnce('intact', { keep }, () => intact), JSON.parse(JSON.stringify(intact)))
})

test('attempt reports whether the job ran, was stored or was skipped', async (t) => {
  const [a, b] = await workers(t)
  const [first, second] = [a, b].map((client) => client.runOnce('report', { keep, wait: 0, busy: 'skip' }))
  const skipped = { how: 'skipped', value: null }
  const ran = await first.attempt(async () => {
    assert.deepEqual(await second.attempt(() => assert.fail()), skipped)
    assert.equal(await second.run(() => assert.fail()), null)
    assert.equal(await b.runOnce('report', { keep, wait: 0, busy: 'skip' }, () => assert.fail()), null)
    await fails(b.runOnce('report', { keep, wait: 0, busy: 'raise' }, () => assert.fail()), 'QUORLOCK_BUSY')
    return 'done'
  })
  assert.deepEqual(ran, { how: 'ran', value: 'done' })
  assert.deepEqual(await second.attempt(() => assert.fail()), { how: 'kept', value: 'done' })
  await assert.rejects(second.attempt(() => assert.fail(), { signal: AbortSignal.abort() }), { name: 'AbortError' })
})

test('a job that always fails is refused after maxAttempts, even with busy: skip', async (t) => {
  const [a, b] = await workers(t)
  const options = { keep, maxAttempts: 2, busy: 'skip' }
  const own = new Error('of the job')
  for (const client of [a, b]) await assert.rejects(client.runOnce('import', options, () => Promise.reject(own)), own)
  const { message } = await fails(a.runOnce('import', options, () => assert.fail()), 'QUORLOCK_REFUSED')
  assert.match(message, /2 times.*\(maxAttempts\)/)
  await b.runOnce('import', options).forget()
  assert.equal(await a.runOnce('import', options, () => 5), 5)
})

test('a generator does not count as a job that has run', async (t) => {
  const [a] = await workers(t)
  const job = a.runOnce('report', { keep })
  const generators = [function* () { yield }, async function* () { yield }]
  for (const body of [...generators, ...generators.map((generator) => () => generator())]) {
    assert.match((await fails(job.run(body), 'QUORLOCK_INVALID')).message, /generator/)
  }
  assert.equal((await job.attempt(() => 'sent')).how, 'ran')
})
