'use strict'
// A body that returns its work instead of doing it causes an error or a warning.
const assert = require('node:assert/strict')
const diagnostics = require('node:diagnostics_channel')
const { Socket } = require('node:net')
const { Duplex, PassThrough, Readable, pipeline } = require('node:stream')
const test = require('node:test')
const { createGzip } = require('node:zlib')
const { connect, testbed } = require('./helpers.js')

async function* rows() {
  yield 1
}

const runners = (client) => [
  (body) => client.withLock('a', body),
  (body) => client.withLock('a', { reentrant: true }, body),
  (body) => client.withLockAll(['a', 'b'], body),
  (body) => client.semaphore('c', 2).withLock(body),
  (body) => client.election('d').run(body),
]

test('a piped stream and a web stream are unfinished work', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const seen = []
  const listen = ({ message, body }) => message.includes('unfinished work') && seen.push(body)
  diagnostics.subscribe('quorlock:warn', listen)
  t.after(() => diagnostics.unsubscribe('quorlock:warn', listen))
  const bodies = {
    piped: () => new Readable({ read() {} }).pipe(createGzip()),
    pipeline: () => pipeline(new Readable({ read() {} }), new PassThrough(), () => {}),
    readOnly: () => Duplex.from(rows()),
    web: () => new ReadableStream(),
    socket: () => new Socket(),
    closedWeb: () => new ReadableStream({ start: (controller) => controller.close() }),
  }
  for (const body of Object.values(bodies)) await client.withLock('a', body)
  assert.deepEqual(seen, ['piped', 'pipeline', 'readOnly', 'web'])
})

test('unfinished work is returned with one warning for each body', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const seen = []
  const listen = ({ message, body, kind }) => message.includes('unfinished work') && seen.push([body, kind])
  diagnostics.subscribe('quorlock:warn', listen)
  t.after(() => diagnostics.unsubscribe('quorlock:warn', listen))
  const observable = { '@@observable'() {} }
  const values = { array: [1], store: { ...observable, getState() {} }, subject: { ...observable, getValue() {} }, duplex: new PassThrough(), function: rows }
  for (const [index, run] of runners(client).entries()) {
    for (const [kind, work] of Object.entries({ generator: rows(), observable, stream: Readable.from(rows()), ...values })) {
      const name = kind + index
      for (let i = 0; i < 2; i++) assert.equal(await run({ [name]: async () => work }[name]), work)
      assert.deepEqual(seen.splice(0), kind in values ? [] : [[name, kind]])
    }
  }
  await client.scheduled('e', { every: 60_000 }).run(() => rows)
  assert.deepEqual(seen, [['anonymous', 'function']])
})
