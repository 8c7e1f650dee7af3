'use strict'
// Run-once jobs with `codec: 'json'`. bindings-python/tests/test_codec.py checks the same stored bytes.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, testbed } = require('./helpers.js')

const json = { keep: 60_000, codec: 'json' }
const never = () => assert.fail('the job must not run again')

test('results keep their type', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const stored = [['ch_7', '"ch_7"'], ['', '""'], [null, 'null'], [{ é: [1, true] }, '{"é":[1,true]}'], ['\ud800', '"\\ud800"']]
  for (const [i, [value, text]] of stored.entries()) {
    const job = client.runOnce(`job${i}`, json)
    assert.deepEqual([await job.run(() => value), await job.run(never), await job.result()], [value, value, value])
    assert.equal((await bed.redis(0, 'GET', `lock:{job${i}}:result`)).replace(/^\d+/, ''), `j${text}`)
  }
  assert.deepEqual([await client.runOnce('void', json, () => {}), await client.runOnce('void', json, never)], [null, null])
  await client.runOnce('largest', json, () => 'x'.repeat(65_534))
  assert.equal((await client.runOnce('largest', json, never)).length, 65_534)
})

test('every caller gets an error if the result was not stored', async (t) => {
  const job = connect(t, (await testbed(t)).urls).runOnce('job', json)
  for (const value of [1n, { a: NaN }, new Map(), { rows: Promise.resolve() }, [Buffer.from('x')], [new Error()], Symbol('x'), 'x'.repeat(65_535)]) {
    const first = await fails(job.run(() => value), 'QUORLOCK_INVALID')
    assert.match(first.message, /cannot be stored/)
    assert.equal(first.result, value)
    const second = await fails(job.run(never), 'QUORLOCK_INVALID')
    assert.match(second.message, /has already run/)
    assert.ok('result' in second)
    await fails(job.result(), 'QUORLOCK_INVALID')
    await job.forget()
  }
})

test('workers with and without the codec share results', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  await client.runOnce('old', { keep: 60_000 }, () => 'é')
  assert.equal(await client.runOnce('old', json, never), 'é')
  await client.runOnce('binary', { keep: 60_000 }, () => Buffer.from([0xff]))
  await fails(client.runOnce('binary', json, never), 'QUORLOCK_INVALID')
  assert.match((await fails(client.runOnce('job', { keep: 1, codec: 'cbor' }, never), 'QUORLOCK_INVALID')).message, /codec = "cbor"/)
})
