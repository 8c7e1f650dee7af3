'use strict'
// Atomic updates, and fences where the data lives. Names with an o are field cases.
const assert = require('node:assert/strict')
const test = require('node:test')
const { once } = require('node:events')
const { setImmediate } = require('node:timers/promises')
const { Worker } = require('node:worker_threads')
const { Atomic, Client, FenceGate, QuorlockError, Transaction } = require('../index.js')
const { Child, connect, fails, package_, testbed, until, within } = require('./helpers.js')

const MAX = 2n ** 63n - 1n
const MIN = -(2n ** 63n)

async function one(t, ...args) {
  const bed = await testbed(t, 1, ...args)
  const redis = (...command) => bed.redis(0, ...command)
  return { bed, redis, atomic: connect(t, bed.urls, { serverTimeout: 2_000 }).atomic() }
}

// The error is of this code, says this, and nothing was done.
async function refused(promise, code, text) {
  const error = await fails(promise, code)
  assert.ok(error.message.includes(text), error.message)
  if (code !== 'QUORLOCK_INVALID') assert.equal(error.outcome, 'not applied', error.message)
  return error
}

test('integers are stored in decimal', async (t) => {
  const { atomic, redis } = await one(t)
  assert.equal(await atomic.compareAndSet('k', null, 0), true)
  assert.equal(await atomic.compareAndSet('k', 0, MIN), true)
  assert.equal(await redis('GET', 'k'), String(MIN))
  await atomic.fencedSet('k', 7, 1)
  assert.equal(await atomic.decrementIfAtLeast('k', 2), 5n)
  await atomic.replace('k', 'string', 12)
  await atomic.replace('h', 'hash', new Map([[1, MAX]]))
  await atomic.replace('l', 'list', [3])
  assert.deepEqual([await redis('GET', 'k'), await redis('HGET', 'h', '1'), await redis('LINDEX', 'l', '0')], ['12', String(MAX), '3'])
})

test('compareAndSet changes what is expected, and nothing else', async (t) => {
  const { redis, atomic } = await one(t)
  assert.ok(atomic instanceof Atomic)
  const binary = Buffer.from([0x61, 0, 0xff])
  assert.equal(await atomic.compareAndSet('k', 'a', 'b'), false)
  assert.equal(await atomic.compareAndSet('k', null, binary), true)
  assert.equal(await atomic.compareAndSet('k', null, 'c'), false)
  assert.equal(await atomic.compareAndSet('k', 'a', 'b'), false)
  assert.equal(await atomic.compareAndSet('k', new Uint8Array(binary), '', { ttl: 50_000 }), true)
  within(await redis('PTTL', 'k'), 40_000, 50_000)
  assert.equal(await atomic.compareAndSet('k', Buffer.alloc(0), 'ü'), true)
  within(await redis('PTTL', 'k'), 40_000, 50_000, 'ms: the TTL is kept')
  assert.equal(await redis('GET', 'k'), 'ü')
  assert.equal(await atomic.compareAndSet('k', 'u', null), false)
  assert.equal(await atomic.compareAndSet('k', Buffer.from('ü'), null), true)
  assert.equal(await redis('EXISTS', 'k'), 0)

  await redis('RPUSH', 'list', 'a')
  await refused(atomic.compareAndSet('list', 'a', 'b'), 'QUORLOCK_REFUSED', 'holds a list')
  const wrong = [
    [[undefined, 'a', 'b'], 'key = undefined'],
    [['', 'a', 'b'], 'key'],
    [['k\ud800', 'a', 'b'], 'key'],
    [['k', undefined, 'b'], 'expected = undefined'],
    [['k', 'a', 5.5], 'value = 5.5'],
    [['k', 'a', [1]], 'value = an object'],
    [['k', 'a', '\udc00'], 'value'],
    [['k', null, null], 'absent'],
    [['k', 'a', 'b', { ttl: '9' }], 'ttl = "9"'],
    [['k', 'a', 'b', { ttl: 0 }], 'ttl'],
    [['k', 'a', null, { ttl: 9 }], 'ttl'],
    [['k', 'a', 'b', { px: 9 }], 'px'],
  ]
  for (const [args, text] of wrong) await refused(atomic.compareAndSet(...args), 'QUORLOCK_INVALID', text)
})

test('bytes are taken when a call is made', async (t) => {
  const { redis, atomic } = await one(t)
  const bytes = Buffer.from('before')
  const set = atomic.compareAndSet('k', null, bytes)
  bytes.fill('x')
  assert.equal(await set, true)
  assert.equal(await redis('GET', 'k'), 'before')
})

test('counters stay within their limit, exact to 64 bits', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('SET', 'n', 10, 'PX', 50_000)
  assert.equal(await atomic.decrementIfAtLeast('n', 3), 7n)
  assert.equal(await atomic.decrementIfAtLeast('n', 8n), null)
  assert.equal(await atomic.decrementIfAtLeast('n', 8, { floor: -1 }), -1n)
  assert.equal(await atomic.incrementIfAtMost('n', 5, 4n), 4n)
  assert.equal(await atomic.incrementIfAtMost('n', 1, 4), null)
  within(await redis('PTTL', 'n'), 40_000, 50_000)

  // [value, n, floor, what is left]
  const down = [
    [MAX, 1, MAX - 1n, MAX - 1n],
    [MAX, 1, MAX, null],
    [0, MAX, MIN + 1n, -MAX],
    [-1, MAX, MIN, MIN],
    [-2, MAX, MIN, null],
    [2n ** 53n + 1n, 1, 2n ** 53n, 2n ** 53n],
    [2n ** 53n + 2n, 1, 0, 2n ** 53n + 1n],
    [5, 0, 6, null],
  ]
  for (const [value, n, floor, left] of down) {
    await redis('SET', 'n', value)
    assert.equal(await atomic.decrementIfAtLeast('n', n, { floor }), left)
    assert.equal(await redis('GET', 'n'), String(left ?? value))
  }
  await redis('SET', 'n', MIN)
  assert.equal(await atomic.incrementIfAtMost('n', MAX, MAX), -1n)

  await refused(atomic.decrementIfAtLeast('none', 1), 'QUORLOCK_REFUSED', '"none" does not exist')
  await refused(atomic.incrementIfAtMost('none', 1, 5), 'QUORLOCK_REFUSED', '"none" does not exist')
  await redis('SET', 'n', '1.5')
  await refused(atomic.incrementIfAtMost('n', 1, 5), 'QUORLOCK_REFUSED', 'does not hold a 64-bit integer')
  await redis('SADD', 'set', 1)
  await refused(atomic.decrementIfAtLeast('set', 1), 'QUORLOCK_REFUSED', 'holds a set, not a string')
  for (const [n, text] of [[1.5, '1.5'], [2 ** 53, '9007199254740992'], [NaN, 'NaN'], ['1', '"1"'], [null, 'null'], [undefined, 'undefined'], [MAX + 1n, '9223372036854775808n'], [MIN - 1n, '-9223372036854775809n']]) {
    await refused(atomic.decrementIfAtLeast('n', n), 'QUORLOCK_INVALID', `n = ${text}`)
    await refused(atomic.incrementIfAtMost('n', n, 5), 'QUORLOCK_INVALID', `n = ${text}`)
    await refused(atomic.incrementIfAtMost('n', 1, n), 'QUORLOCK_INVALID', `ceiling = ${text}`)
    await refused(atomic.transfer('a', 'b', n), 'QUORLOCK_INVALID', `amount = ${text}`)
    if (n !== undefined && n !== null) await refused(atomic.decrementIfAtLeast('n', 1, { floor: n }), 'QUORLOCK_INVALID', `floor = ${text}`)
  }
  await refused(atomic.decrementIfAtLeast('n', -1), 'QUORLOCK_INVALID', 'n = -1')
  await refused(atomic.decrementIfAtLeast('n', 1, { ceiling: 5 }), 'QUORLOCK_INVALID', 'ceiling')
})

test('a transfer makes and loses no unit', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('MSET', 'a', 10, 'b', MAX - 5n, 'text', 'x')
  assert.deepEqual(await atomic.transfer('a', 'b', 4), { from: 6n, to: MAX - 1n })
  assert.equal(await atomic.transfer('a', 'b', 7n), null)
  await refused(atomic.transfer('a', 'b', 2), 'QUORLOCK_REFUSED', '64')
  await refused(atomic.transfer('none', 'b', 1), 'QUORLOCK_REFUSED', '"none" does not exist')
  await refused(atomic.transfer('a', 'text', 1), 'QUORLOCK_REFUSED', '"text" does not hold a 64-bit integer')
  await redis('RPUSH', 'list', 1)
  await refused(atomic.transfer('a', 'list', 1), 'QUORLOCK_REFUSED', 'holds a list')
  await refused(atomic.transfer('a', 'a', 1), 'QUORLOCK_INVALID', 'to = "a"')
  await refused(atomic.transfer('a', 'b', 0), 'QUORLOCK_INVALID', 'amount = 0')
  await refused(atomic.transfer(5, 'b', 1), 'QUORLOCK_INVALID', 'from = 5')
  assert.deepEqual(await redis('MGET', 'a', 'b'), ['6', String(MAX - 1n)])
})

test('a transaction reads, decides, and writes at once', async (t) => {
  const { redis, atomic } = await one(t)
  const binary = Buffer.from([0, 0xff, 0x0a])
  const given = await atomic.transaction(['a', 'b'], async (tx) => {
    assert.ok(tx instanceof Transaction)
    assert.deepEqual([tx.attempt, await tx.get('a'), await tx.read('GET', 'b')], [1, null, null])
    tx.queue('SET', 'a', MIN)
    tx.queue('SET', Buffer.from('b'), binary)
    tx.queue('HSET', 'h', 'f', 1.5, 'g', '', 'i', 7)
    assert.equal(await redis('EXISTS', 'a', 'b', 'h'), 0, 'not before the end')
    return 'mine'
  })
  assert.equal(given, 'mine')
  const [map, integers] = await atomic.transaction(['a'], async (tx) => {
    const [a, b] = await Promise.all([tx.get('a'), tx.get('b')])
    assert.ok(Buffer.isBuffer(a) && Buffer.isBuffer(b))
    assert.deepEqual([BigInt(a), b], [MIN, binary])
    await redis('BITFIELD', 'exact', 'SET', 'i64', 0, 2n ** 53n + 1n)
    const integers = await tx.read('BITFIELD_RO', 'exact', 'GET', 'i64', 0, 'GET', 'u8', 8)
    return [await tx.read('HGETALL', 'h'), integers]
  })
  assert.deepEqual(map.map(String), ['f', '1.5', 'g', '', 'i', '7'])
  assert.deepEqual(integers, [2n ** 53n + 1n, 32], 'a bigint where a number would not do')

  await atomic.transaction(['a'], async (tx) => {
    const no = (command, text) => assert.throws(() => tx.queue(...command), (e) => e instanceof QuorlockError && e.code === 'QUORLOCK_INVALID' && e.message.includes(text))
    no([], 'command')
    no(['exec'], 'EXEC')
    no(['SET', 'a', NaN], 'command[2] = NaN')
    no(['SET', 'a', undefined], 'command[2] = undefined')
    await refused(tx.get(1), 'QUORLOCK_INVALID', 'key = 1')
    await refused(tx.read('SET', 'a', 1), 'QUORLOCK_INVALID', 'SET')
    await refused(tx.read('LLEN', 'a'), 'QUORLOCK_REFUSED', 'WRONGTYPE')
    await refused(tx.get('h'), 'QUORLOCK_REFUSED', 'WRONGTYPE')
  })
  assert.equal(await redis('GET', 'a'), String(MIN))
})

test('a transaction that meets others is run again', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('SET', 'n', 1)
  const attempts = []
  const add = async (tx) => {
    const n = Number(await tx.get('n'))
    if (attempts.push(tx.attempt) <= 2) await redis('INCR', 'n')
    tx.queue('SET', 'n', n + 10)
    return n
  }
  assert.equal(await atomic.transaction(['n', 'm'], add), 3)
  assert.deepEqual(attempts, [1, 2, 3])
  assert.equal(await redis('GET', 'n'), '13')
})

test('the call that counts makes an absent counter', async (t) => {
  const { redis, atomic } = await one(t)
  const day = { start: 0, ttl: 50_000 }
  const counted = [1, 2, 3].map(() => atomic.incrementIfAtMost('uploads', 1, 2, day))
  assert.deepEqual(new Set(await Promise.all(counted)), new Set([1n, 2n, null]), 'in whatever order')
  within(await redis('PTTL', 'uploads'), 40_000, 50_000)
  assert.equal(await atomic.decrementIfAtLeast('budget', 30, { start: 100n, floor: 70 }), 70n)
  assert.equal(await atomic.decrementIfAtLeast('budget', 1, { start: 100n, floor: 70 }), null)
  assert.equal(await redis('PTTL', 'budget'), -1)
  assert.equal(await atomic.decrementIfAtLeast('large', 1, { start: MAX }), MAX - 1n)

  const wrong = [
    [{ ttl: 1_000 }, 'ttl = 1000: must be given together with start'],
    [{ start: 1.5 }, 'start = 1.5'],
    [{ start: 0, ttl: 0 }, 'ttl = 0 ms'],
    [{ start: 0, ttl: '1d' }, 'ttl = "1d"'],
    [{ begin: 0 }, 'begin = 0'],
    [5, 'options = 5'],
  ]
  for (const [options, text] of wrong) {
    await refused(atomic.incrementIfAtMost('none', 1, 5, options), 'QUORLOCK_INVALID', text)
    await refused(atomic.decrementIfAtLeast('none', 1, options), 'QUORLOCK_INVALID', text)
  }
  assert.equal(await redis('EXISTS', 'none'), 0)
})

test('a transaction that meets others for ever is a conflict', async (t) => {
  const { redis, atomic } = await one(t)
  let runs = 0
  const meet = async (tx) => {
    runs++
    await redis('INCR', 'n')
    tx.queue('SET', 'n', 0)
  }
  const spent = await refused(atomic.transaction(['n'], meet, { maxAttempts: 5 }), 'QUORLOCK_CONFLICT', '5 attempts')
  assert.deepEqual([runs, spent.attempts, spent.lockName], [5, 5, 'n'])
  const late = await refused(atomic.transaction(['n'], meet, { wait: 0 }), 'QUORLOCK_CONFLICT', '0 ms')
  assert.deepEqual([runs, late.attempts], [6, 1])
  assert.equal(await redis('GET', 'n'), '6')
  const wrong = [
    [['n', meet], 'keys = "n"'],
    [[[], meet], 'keys'],
    [[['n', ''], meet], 'keys'],
    [[['n', 'n'], meet], 'twice'],
    [[['n', 1], meet], 'keys'],
    [[['n']], 'body = undefined'],
    [[['n'], meet, { maxAttempts: 0 }], 'maxAttempts = 0'],
    [[['n'], meet, { maxAttempts: 2 ** 32 }], 'maxAttempts = 4294967296'],
    [[['n'], meet, { maxAttempts: 1.5 }], 'maxAttempts = 1.5'],
    [[['n'], meet, { wait: -1 }], 'wait = -1'],
    [[['n'], meet, { wait: Infinity }], 'wait = inf'],
    [[['n'], meet, { attempts: 1 }], 'attempts'],
  ]
  for (const [args, text] of wrong) await refused(atomic.transaction(...args), 'QUORLOCK_INVALID', text)
  assert.equal(runs, 6)
})

test("the body's own error comes out, and nothing is written", async (t) => {
  const { bed, redis, atomic } = await one(t)
  const mine = new Error('mine')
  const bodies = [
    (tx) => { tx.queue('SET', 'n', 1); throw mine },
    async (tx) => { tx.queue('SET', 'n', 1); await tx.get('n'); throw mine },
  ]
  for (const body of bodies) await assert.rejects(atomic.transaction(['n'], body), (error) => error === mine)
  assert.ok(!('cause' in mine))
  await assert.rejects(atomic.transaction(['n'], async () => { throw 'text' }), (error) => error === 'text')
  // Its connection is watching nothing, and is used again.
  const clients = await bed.ask('clients 0')
  for (let i = 0; i < 5; i++) await assert.rejects(atomic.transaction(['n'], bodies[1]), (error) => error === mine)
  assert.equal(await bed.ask('clients 0'), clients)
  assert.equal(await redis('EXISTS', 'n'), 0)
  // After its end it can do nothing more.
  let kept
  await atomic.transaction(['n'], (tx) => { kept = tx })
  await refused(kept.get('n'), 'QUORLOCK_INVALID', 'no attempt')
  assert.throws(() => kept.queue('SET', 'n', 1), { code: 'QUORLOCK_INVALID' })
})

test('what a transaction could not do is told', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('RPUSH', 'list', 'x')
  const queued = (...commands) => atomic.transaction(['n'], (tx) => commands.forEach((command) => tx.queue(...command)))
  const partly = await fails(queued(['SET', 'n', 1], ['INCR', 'list'], ['SET', 'm', 1]), 'QUORLOCK_REFUSED')
  assert.equal(partly.outcome, 'partly applied')
  assert.match(partly.message, /command 2 of 3: WRONGTYPE/)
  assert.deepEqual(await redis('MGET', 'n', 'm'), ['1', '1'])
  await refused(queued(['INCR', 'list']), 'QUORLOCK_REFUSED', 'WRONGTYPE')
  await refused(queued(['SET', 'n', 2], ['NOSUCH']), 'QUORLOCK_REFUSED', 'command 2 of 2: unknown command')
  assert.equal(await redis('GET', 'n'), '1')
})

// Optimistic transactions over a shared connection lose updates: another task's EXEC ends the WATCH.
test('o72_transactions_of_many_tasks_lose_no_update', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('MSET', 'n', 0, 'a', 1000, 'b', 1000)
  let attempts = 0
  const increment = (tx) => tx.get('n').then((n) => { attempts++; tx.queue('SET', 'n', BigInt(n) + 1n) })
  const patient = { maxAttempts: 3, wait: 60_000 }
  const began = performance.now()
  // A tenth of the case, which Rust runs whole: on a busy machine that takes minutes here.
  await Promise.all(Array.from({ length: 50 }, async () => {
    for (let i = 0; i < 10; i++) await atomic.transaction(['n'], increment, patient)
  }))
  assert.equal(await redis('GET', 'n'), '500')
  t.diagnostic(`500 increments: ${attempts} attempts, ${Math.round(performance.now() - began)} ms`)

  await Promise.all(Array.from({ length: 50 }, async () => {
    for (let i = 0; i < 100; i++) {
      const [from, to] = Math.random() < 0.5 ? ['a', 'b'] : ['b', 'a']
      await atomic.transfer(from, to, 1 + Math.floor(Math.random() * 100))
    }
  }))
  const [a, b] = (await redis('MGET', 'a', 'b')).map(Number)
  assert.ok(a + b === 2000 && a >= 0 && b >= 0, `${a} + ${b}`)
})

test('a body that throws after inconsistent reads runs again', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('MSET', 'a', 50, 'b', 50)
  const audit = async (tx) => {
    const a = Number(await tx.get('a'))
    if (tx.attempt === 1) await atomic.transfer('b', 'a', 30)
    throw new RangeError(`${a + Number(await tx.get('b'))} in all`)
  }
  await assert.rejects(atomic.transaction(['a', 'b'], audit), /100 in all/)
})

test('oversized inputs are refused with a short message', async (t) => {
  const { atomic } = await one(t)
  const keys = Array.from({ length: 2501 }, (_, i) => String(i))
  assert.match((await fails(atomic.transaction(keys, () => {}), 'QUORLOCK_INVALID')).message, /^keys = more than 2500 /)
  assert.ok((await fails(atomic.transaction('k'.repeat(100_000), () => {}), 'QUORLOCK_INVALID')).message.length < 300)
})

test('a value is replaced in one step, whatever its kind', async (t) => {
  const { redis, atomic } = await one(t)
  async function* slowly(items) {
    for (const item of items) yield await setImmediate(item)
  }
  const bytes = Buffer.from('b')
  const members = { x: 2, y: -Infinity, z: 1e300 }
  const cases = [
    ['string', 'abc', 3, ['GET'], 'abc'],
    ['string', Buffer.from('ü'), 2, ['GET'], 'ü'],
    ['string', slowly(['a', '', bytes]), 2, ['GET'], 'ab'],
    ['list', slowly(['x', bytes, 'x']), 3, ['LRANGE', 0, -1], ['x', 'b', 'x']],
    ['set', new Set(['x', 'y']), 2, ['SMEMBERS'], ['x', 'y']],
    ['hash', { f: '1', g: bytes }, 2, ['HGETALL'], ['f', '1', 'g', 'b']],
    ['hash', new Map([[bytes, '1']]), 1, ['HGETALL'], ['b', '1']],
    ['hash', slowly([['f', '1'], ['f', '2']]), 1, ['HGETALL'], ['f', '2']],
    ['sorted_set', members, 3, ['ZRANGE', 0, -1], ['y', 'x', 'z']],
    ['sorted_set', new Map(Object.entries(members)), 3, ['ZRANGE', 0, -1], ['y', 'x', 'z']],
    ['sorted_set', slowly([['a', 1.5]]), 1, ['ZRANGE', 0, -1, 'WITHSCORES'], ['a', '1.5']],
  ]
  for (const [kind, items, size, [read, ...rest], content] of cases) {
    assert.equal(await atomic.replace(kind, kind, items), size)
    const now = await redis(read, kind, ...rest)
    assert.deepEqual(kind === 'set' ? now.sort() : now, content, kind)
  }
  await atomic.replace('list', 'list', ['a'], { ttl: 50_000 })
  await atomic.replace('list', 'list', ['b'])
  within(await redis('PTTL', 'list'), 40_000, 50_000, 'ms: the TTL is kept')
  await refused(atomic.replace('list', 'set', ['a']), 'QUORLOCK_REFUSED', 'holds a list')
  assert.equal(await atomic.replace('list', 'list', []), 0)
  assert.equal(await redis('EXISTS', 'list'), 0)
  await until(async () => (await redis('KEYS', '*shadow*')).length === 0)
})

test('a large value comes from a generator, batch by batch', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('RPUSH', 'k', 'old')
  let [made, count] = [0, 0]
  function* numbers() {
    while (made < 12_345) yield String(made++)
  }
  const progress = async (now) => {
    // Nothing is taken from the generator meanwhile, and nobody sees a part.
    assert.ok(now > count && now <= made && made - now < 1000)
    count = now
    assert.deepEqual(await redis('LRANGE', 'k', 0, -1), ['old'])
    assert.equal((await redis('KEYS', '*shadow*')).length, 1)
  }
  assert.equal(await atomic.replace('k', 'list', numbers(), { progress }), 12_345)
  assert.equal(count, 12_345)
  assert.deepEqual(await redis('LRANGE', 'k', -2, -1), ['12343', '12344'])
  assert.equal(await redis('LLEN', 'k'), 12_345)
})

test('an error on the way leaves the old value and no shadow', async (t) => {
  const { redis, atomic } = await one(t)
  await redis('SADD', 'k', 'old')
  const mine = new Error('mine')
  let ended = 0
  async function* failing() {
    try {
      for (let i = 0; ; i++) {
        if (i === 2_000) throw mine
        yield String(i)
      }
    } finally {
      ended++
    }
  }
  const stop = () => { throw mine }
  for (const options of [{}, { progress: stop }, { progress: async () => stop() }]) {
    await assert.rejects(atomic.replace('k', 'set', failing(), options), (error) => error === mine)
  }
  assert.equal(ended, 3, 'generators are closed')
  const wrong = [
    [['k', 'zset', []], 'kind = "zset"'],
    [['k', 'list', 'text'], 'items = "text"'],
    [['k', 'set', Buffer.from('ab')], 'items'],
    [['k', 'list', { a: 'b' }], 'items'],
    [['k', 'hash', 'ab'], 'items'],
    [['k', 'hash'], 'items = undefined'],
    [['k', 'set', ['a', 2 ** 53]], 'items = 9007199254740992'],
    [['k', 'string', [null]], 'items = null'],
    [['k', 'hash', ['ab']], 'items = "ab": must consist of [field, value]'],
    [['k', 'hash', { a: true }], 'items = true'],
    [['k', 'sorted_set', [['a', 1, 2]]], 'must consist of [member, score]'],
    [['k', 'sorted_set', { a: '1' }], 'items = "1"'],
    [['k', 'sorted_set', { a: NaN }], 'score = "NaN"'],
    [['', 'set', []], 'key'],
    [['k', 'set', [], { ttl: 0 }], 'ttl'],
    [['k', 'set', [], { progress: 5 }], 'progress = 5'],
  ]
  for (const [args, text] of wrong) await fails(atomic.replace(...args), 'QUORLOCK_INVALID').then(({ message }) => assert.ok(message.includes(text), message))
  assert.deepEqual(await redis('SMEMBERS', 'k'), ['old'])
  await until(async () => (await redis('KEYS', '*shadow*')).length === 0)
})

test('a fenced value refuses a smaller token', async (t) => {
  const { redis, atomic } = await one(t)
  const last = Number.MAX_SAFE_INTEGER
  const stale = async (promise, current) => {
    const error = await fails(promise, 'QUORLOCK_STALE')
    assert.deepEqual([error.kind, error.lockName, error.currentFence, JSON.parse(JSON.stringify(error)).currentFence], ['stale', 'k', current, current])
  }
  assert.equal(await atomic.fencedSet('k', Buffer.from([0xff]), 5), undefined)
  await atomic.fencedSet('k', 'b', 5)
  await atomic.fencedSet('k', 'c', 7, { ttl: 50_000 })
  within(await redis('PTTL', 'k'), 40_000, 50_000)
  await stale(atomic.fencedSet('k', 'd', 6), 7)
  assert.deepEqual(await redis('MGET', 'k', '{k}:fence'), ['c', '7'])
  await redis('DEL', 'k')
  const script = "return {redis.call('INCRBY', KEYS[1], ARGV[1]), ARGV[2], false, {redis.call('GET', KEYS[1])}, #KEYS}"
  assert.deepEqual(await atomic.fencedUpdate(['k', 'l'], 8, script, [40, Buffer.from([0xff])]), [40, Buffer.from([0xff]), null, [Buffer.from('40')], 2])
  await stale(atomic.fencedUpdate(['k', 'l'], 7, script, [40n, '']), 8)
  assert.equal(await atomic.fencedUpdate(['k'], 8, 'local x = #ARGV'), null)
  const error = await fails(atomic.fencedUpdate(['k'], 8, "error('dear me')"), 'QUORLOCK_REFUSED')
  assert.equal(error.outcome, 'unknown')
  assert.equal(error.currentFence, undefined)
  assert.match(error.message, /dear me/)
  await atomic.fencedSet('k', 'e', last)
  await stale(atomic.fencedSet('k', 'f', last - 1), last)

  for (const fence of [0, -1, 1.5, last + 1, '5', 5n, undefined]) {
    await refused(atomic.fencedSet('k', 'x', fence), 'QUORLOCK_INVALID', 'fence = ')
    await refused(atomic.fencedUpdate(['k'], fence, 'return 1'), 'QUORLOCK_INVALID', 'fence = ')
  }
  await refused(atomic.fencedSet('k', null, 1), 'QUORLOCK_INVALID', 'value = null')
  await refused(atomic.fencedUpdate([], 1, 'return 1'), 'QUORLOCK_INVALID', 'keys')
  await refused(atomic.fencedUpdate(['k'], 1, 5), 'QUORLOCK_INVALID', 'script = 5')
  await refused(atomic.fencedUpdate(['k'], 1, 'return 1', [null]), 'QUORLOCK_INVALID', 'args[0] = null')
  await refused(atomic.fencedUpdate(['k'], 1, 'return 1', 'x'), 'QUORLOCK_INVALID', 'args = "x"')
  await redis('HSET', 'h', 'f', 'v')
  await refused(atomic.fencedSet('h', 'x', 1), 'QUORLOCK_REFUSED', 'holds a hash')
})

test('a lease fences what its holder writes', async (t) => {
  const { bed, redis, atomic } = await one(t)
  const client = connect(t, bed.urls)
  const old = await client.acquire('job', { ttl: 1_000, renew: false })
  const next = await client.acquire('job', { wait: 10_000 }) // when the old one has run out
  await atomic.fencedSet('k', 'new', next.fence)
  const { currentFence } = await fails(atomic.fencedSet('k', 'old', old.fence), 'QUORLOCK_STALE')
  assert.equal(currentFence, next.fence)
  assert.equal(await redis('GET', 'k'), 'new')
})

test('a gate in memory refuses a smaller token', () => {
  const gate = new FenceGate(2)
  const stale = (resource, fence, currentFence) =>
    assert.throws(() => gate.admit(resource, fence), { name: 'QuorlockError', code: 'QUORLOCK_STALE', lockName: resource, currentFence })
  for (const fence of [5, 5, 10]) assert.equal(gate.admit('a', fence), undefined)
  stale('a', 9, 10)
  gate.admit('b', 20)
  gate.admit('c', 30) // a is forgotten
  stale('a', 9, 10)
  stale('new', 9, 10)
  stale('b', 19, 20)
  gate.admit('c', Number.MAX_SAFE_INTEGER)
  for (const fence of [0, -1, 1.5, 2 ** 53, '5', undefined]) {
    assert.throws(() => gate.admit('a', fence), { code: 'QUORLOCK_INVALID', message: /^fence = / })
  }
  assert.throws(() => gate.admit(1, 1), { code: 'QUORLOCK_INVALID', message: /^resource = 1/ })
  for (const capacity of [0, -1, 1.5, undefined]) {
    assert.throws(() => new FenceGate(capacity), { code: 'QUORLOCK_INVALID', message: /^capacity = / })
  }
})

// Each verb, with arguments that are right.
const verbs = {
  compareAndSet: (atomic) => atomic.compareAndSet('k', null, 'a'),
  decrementIfAtLeast: (atomic) => atomic.decrementIfAtLeast('k', 1),
  incrementIfAtMost: (atomic) => atomic.incrementIfAtMost('k', 1, 5),
  transfer: (atomic) => atomic.transfer('k', 'l', 1),
  transaction: (atomic) => atomic.transaction(['k'], (tx) => tx.queue('SET', 'k', 1)),
  replace: (atomic) => atomic.replace('k', 'set', ['a']),
  eval: (atomic) => atomic.eval(['k'], 'return 1'),
  fencedGet: (atomic) => atomic.fencedGet('k', 1),
  fencedSet: (atomic) => atomic.fencedSet('k', 'a', 1),
  fencedUpdate: (atomic) => atomic.fencedUpdate(['k'], 1, 'return 1'),
}

test('between several servers nothing is atomic, and a closed client does nothing', async (t) => {
  assert.deepEqual(Object.keys(verbs), Object.getOwnPropertyNames(Atomic.prototype).filter((name) => name !== 'constructor'))
  const bed = await testbed(t, 3)
  const closed = new Client(bed.urls[0])
  await closed.close()
  for (const verb of Object.values(verbs)) {
    await refused(verb(connect(t, bed.urls).atomic()), 'QUORLOCK_INVALID', 'the servers of a quorum do not share data')
    await fails(verb(closed.atomic()), 'QUORLOCK_CLOSED')
  }
})

test('a missing answer tells what may have happened', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const atomic = client.atomic()
  const missing = async (verb, outcome) => {
    const error = await fails(verb(atomic), 'QUORLOCK_UNAVAILABLE')
    assert.deepEqual([error.outcome, error.servers.length], [outcome, 1], error.message)
  }
  assert.equal(await atomic.compareAndSet('k', null, '5'), true) // so it is connected
  await bed.redis(0, 'CLIENT', 'PAUSE', 60_000, 'WRITE') // a PING that goes first is answered
  await missing(verbs.decrementIfAtLeast, 'unknown')
  await bed.ask('kill 0')
  await until(async () => !(await client.ping(1_000))[0].up) // so it knows
  for (const verb of Object.values(verbs)) await missing(verb, 'not applied')
})

test('a handle keeps no process alive; a call and its body do', async (t) => {
  const { bed, redis } = await one(t)
  const script = async (connect) => {
    const atomic = connect().atomic() // its client is kept by nothing else
    global.gc()
    await atomic.transaction(['n'], async (tx) => {
      await new Promise((resolve) => setTimeout(resolve, 50))
      global.gc()
      tx.queue('SET', 'n', Number(await tx.get('n')) + 1)
    })
    console.log('done')
    atomic.transaction(['n'], (tx) => (console.log('left'), new Promise(() => {}))) // nothing will ever end it
  }
  const child = new Child(t, bed.urls[0], script, { flags: ['--expose-gc'] })
  await child.end()
  assert.deepEqual(child.lines, ['done', 'left'])
  assert.equal(await redis('GET', 'n'), '1')
})

test('what a terminated worker thread has begun is given up', async (t) => {
  const { bed, redis, atomic } = await one(t)
  await atomic.transaction(['k'], () => {})
  const before = await bed.ask('clients 0')
  const script = `
    const { Client } = require(${JSON.stringify(package_)})
    const { parentPort } = require('node:worker_threads')
    const atomic = new Client('${bed.urls[0]}', { serverTimeout: 2_000 }).atomic()
    const hang = () => new Promise(() => setInterval(() => {}, 1_000))
    async function* items() {
      yield* Array(1_000).fill('x')
      await atomic.transaction(['k'], (tx) => (tx.queue('SET', 'k', 1), parentPort.postMessage('begun'), hang()))
    }
    atomic.replace('list', 'list', items())
  `
  const thread = new Worker(script, { eval: true })
  await once(thread, 'message')
  assert.equal((await redis('KEYS', '*shadow*')).length, 1)
  await thread.terminate()
  await until(async () => (await redis('KEYS', '*shadow*')).length === 0)
  await until(async () => (await bed.ask('clients 0')) === before)
  assert.equal(await redis('EXISTS', 'k', 'list'), 0)
})
