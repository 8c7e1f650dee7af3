'use strict'
// `replace` stores what its caller means, or refuses it.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, testbed } = require('./helpers.js')

test('a byte buffer is stored as bytes', async (t) => {
  const bed = await testbed(t, 1)
  const atomic = connect(t, bed.urls, { serverTimeout: 10_000 }).atomic()
  const { buffer } = new TextEncoder().encode('--ab--')
  function* reused(chunk) {
    for (const letter of 'ab') yield chunk.fill(letter)
  }
  const views = [new Uint8ClampedArray(buffer, 2, 2), new Int16Array(buffer, 2, 1), new DataView(buffer, 2, 2)]
  for (const items of [...views, buffer.slice(2, 4), reused(Buffer.alloc(1))]) {
    assert.equal(await atomic.replace('k', 'string', items), 2)
    assert.equal(await bed.redis(0, 'GETDEL', 'k'), 'ab')
  }
})

test('a promise that is also iterable is accepted', async (t) => {
  const bed = await testbed(t, 1)
  const atomic = connect(t, bed.urls, { serverTimeout: 10_000 }).atomic()
  for (const kind of ['string', 'list', 'set', 'hash', 'sorted_set']) {
    const query = Object.assign(Promise.resolve(), {
      async *[Symbol.asyncIterator]() {
        yield kind === 'hash' || kind === 'sorted_set' ? ['a', 1] : 'a'
      },
    })
    assert.equal(await atomic.replace(kind, kind, query), 1)
    assert.equal(await bed.redis(0, 'EXISTS', kind), 1)
  }
})
