'use strict'
// A body that returns its work instead of doing it causes an error.
const assert = require('node:assert/strict')
const { Socket } = require('node:net')
const { createReadStream } = require('node:fs')
const { Duplex, PassThrough, Readable, pipeline } = require('node:stream')
const test = require('node:test')
const { createGzip } = require('node:zlib')
const { connect, testbed } = require('./helpers.js')

async function* rows() {
  yield 1
}

const runners = (client) => [
  (body) => client.withLock('a', body),
  (body) => client.withLockAll(['a', 'b'], body),
  (body) => client.semaphore('c', 2).withLock(body),
  (body) => client.election('d').run(body),
]

const refusal = (kind) => ({ code: 'QUORLOCK_INVALID', message: new RegExp(`unfinished ${kind}`) })

test('a piped stream and a web stream are unfinished work', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const bodies = {
    piped: () => new Readable({ read() {} }).pipe(createGzip()),
    pipeline: () => pipeline(new Readable({ read() {} }), new PassThrough(), () => {}),
    readOnly: () => Duplex.from(rows()),
    web: () => new ReadableStream(),
  }
  for (const body of Object.values(bodies)) await assert.rejects(client.withLock('a', body), refusal('stream'))
  for (const value of [new Socket(), new ReadableStream({ start: (controller) => controller.close() })]) {
    assert.equal(await client.withLock('a', () => value), value)
  }
})

test('unfinished work is refused, unless it is inside an object', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const observable = { '@@observable'() {} }
  const values = [[1], new Set().values(), { ...observable, getState() {} }, { ...observable, getValue() {} }, new PassThrough(), rows, { rows: rows() }]
  for (const run of runners(client)) {
    const iterator = ['a'].values().map(assert.fail)
    for (const [kind, work] of Object.entries({ generator: rows(), iterator, observable, stream: Readable.from(rows()) })) {
      await assert.rejects(run(async () => work), refusal(kind))
    }
    for (const value of values) assert.equal(await run(async () => value), value)
  }
  assert.equal(client.stats().holding, 0)
})

test('a job that returns a stream is done, and one that returns a function is not', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const [once, scheduled] = [client.runOnce('a', { keep: 60_000 }), client.scheduled('b', { every: 60_000 })]
  const at = new Date()
  for (const run of [(body) => once.run(body), (body) => scheduled.run(body, { at })]) {
    await assert.rejects(run(() => rows), refusal('function'))
    await assert.rejects(run(() => ['a'].values().filter(assert.fail)), refusal('iterator'))
    await assert.rejects(run(() => Readable.from(rows())), refusal('stream'))
  }
  await assert.rejects(once.run(assert.fail), { code: 'QUORLOCK_INVALID', message: /has already run/ })
  assert.equal((await scheduled.attempt(assert.fail, { at })).skipped, 'done')
})

test('a refused file stream is closed, unless something reads it', async (t) => {
  const client = connect(t, 'memory://streams')
  const [unread, piped] = [createReadStream(__filename), new Readable({ read() {} })]
  piped.pipe(new PassThrough())
  for (const stream of [unread, piped]) await assert.rejects(client.withLock('job', () => stream), { code: 'QUORLOCK_INVALID' })
  assert.deepEqual([unread.destroyed, piped.destroyed], [true, false])
})
