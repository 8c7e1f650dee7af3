'use strict'
// Rate limits: tokens taken and waited for, what is refused, and the ends of waits.
const assert = require('node:assert/strict')
const { getEventListeners } = require('node:events')
const test = require('node:test')
const { QuorlockError, RateLimit } = require('../index.js')
const { Child, connect, fails, testbed, timed, until, within } = require('./helpers.js')

const HOUR = 3_600_000
const patient = { serverTimeout: 2_000 }

async function limited(t, rate, servers = 1) {
  const bed = await testbed(t, servers)
  const client = connect(t, bed.urls, patient)
  return { bed, client, limiter: client.rateLimit('api', rate) }
}

for (const servers of [1, 3]) {
  test(`a burst is taken at once and no more, with ${servers} server(s)`, async (t) => {
    const { bed, client, limiter } = await limited(t, { limit: 60, per: HOUR, burst: 5 }, servers)
    assert.ok(limiter instanceof RateLimit)
    assert.equal(limiter.name, 'api')
    assert.deepEqual(await limiter.peek(), { allowed: true, remaining: 5, retryAfter: 0, fullAfter: 0, limit: 60 })
    for (const [n, left] of [[2, 3], [undefined, 2], [1, 1]]) {
      const taken = await limiter.take(n)
      assert.deepEqual([taken.allowed, taken.remaining, taken.retryAfter], [true, left, 0])
    }
    const refused = await limiter.take(2)
    assert.deepEqual([refused.allowed, refused.remaining], [false, 1], 'all or none')
    within(refused.retryAfter, 50_000, 60_000)
    within(refused.fullAfter, 230_000, 240_000)
    assert.ok(Number.isInteger(refused.retryAfter) && Number.isInteger(refused.fullAfter))
    assert.equal((await limiter.acquire()).allowed, true, 'what was refused has taken nothing')
    const empty = await limiter.peek()
    assert.deepEqual([empty.allowed, empty.remaining], [false, 0])

    const other = connect(t, bed.urls, patient)
    assert.equal((await other.rateLimit('api', { limit: 60, per: HOUR, burst: 5 }).take()).allowed, false)
    assert.equal((await other.rateLimit('other', { limit: 1, per: HOUR }).take()).remaining, 0, 'the burst is the limit')
    await other.close() // what it has sent to the last server may still be under way
    assert.equal(await limiter.reset(), undefined)
    assert.equal((await client.rateLimit('api', { limit: 60, per: HOUR, burst: 5 }).peek()).remaining, 5)
  })
}

test('acquire waits as long as it must, and those who wait are served in order', async (t) => {
  const { limiter } = await limited(t, { limit: 4, per: 1_000, burst: 1 })
  const start = performance.now()
  assert.equal((await limiter.take()).allowed, true)
  const order = []
  const wait = async (i) => {
    assert.equal((await limiter.acquire(1, i % 2 ? { wait: Infinity } : { wait: 60_000 })).allowed, true)
    order.push(i)
  }
  await Promise.all([0, 1, 2, 3, 4].map(wait))
  assert.deepEqual(order, [0, 1, 2, 3, 4])
  within(performance.now() - start, 1_249, 20_000)
})

test('an acquire that cannot be in time is told at once', async (t) => {
  const { limiter } = await limited(t, { limit: 1, per: HOUR })
  assert.equal((await limiter.take()).allowed, true)
  for (const wait of [60_000, 0]) {
    const { took, error } = await timed(() => limiter.acquire(1, { wait }))
    assert.ok(error instanceof QuorlockError)
    assert.deepEqual([error.code, error.lockName, error.attempts], ['QUORLOCK_BUSY', 'api', 1])
    within(took, 0, 20_000)
  }
})

test('several limits are one, and what was not used comes back', async (t) => {
  const { client, limiter } = await limited(t, { limit: 10, per: HOUR })
  const words = client.rateLimit('words', { limit: 4_000, per: HOUR, strict: true })
  const both = limiter.plus(words, 1_500)
  assert.ok(both instanceof RateLimit)
  assert.deepEqual([both.name, (await both.take()).limit, (await both.take()).allowed], ['api', 2, true])
  const refused = await both.take()
  assert.deepEqual([refused.allowed, refused.remaining], [false, 0])
  assert.deepEqual([(await limiter.peek()).remaining, (await words.peek()).remaining], [8, 1_000])
  assert.equal(await both.giveBack(), undefined)
  assert.deepEqual([(await limiter.peek()).remaining, (await words.peek()).remaining], [9, 2_500])
  await limiter.giveBack(0)
  const none = client.rateLimit('none', { limit: 0, per: 60_000 })
  assert.deepEqual(await none.take(), { allowed: false, remaining: 0, retryAfter: 60_000, fullAfter: 0, limit: 0 })
  assert.equal((await none.take(0)).allowed, true)
})

test('an aborted wait has taken nothing, and lets the next one pass', async (t) => {
  const { limiter } = await limited(t, { limit: 2, per: HOUR })
  await limiter.take()
  const [controller, reason] = [new AbortController(), new Error('shutdown')]
  const waiting = timed(() => limiter.acquire(2, { signal: controller.signal }))
  let passed = false
  const behind = limiter.acquire().then((decision) => (passed = decision.allowed))
  await until(async () => (await limiter.peek()).fullAfter > 1.75 * HOUR) // both have reserved: a peek may overtake them
  assert.equal(passed, false, 'it stands behind the first')
  assert.equal(getEventListeners(controller.signal, 'abort').length, 1)
  controller.abort(reason)
  const { error } = await waiting
  assert.deepEqual([error.name, error.code, error.cause], ['AbortError', 'ABORT_ERR', reason])
  assert.equal(getEventListeners(controller.signal, 'abort').length, 0)
  assert.equal(await behind, true)
  assert.equal((await limiter.peek()).remaining, 0)
  await limiter.reset()
  await assert.rejects(limiter.acquire(1, { signal: controller.signal }), { name: 'AbortError' })
  assert.equal((await limiter.peek()).remaining, 2, 'one that was aborted before asks nobody')
})

test('an aborted wait gives back what it had reserved, and those behind it move up', async (t) => {
  const { limiter } = await limited(t, { limit: 1, per: 2_000 })
  const start = performance.now()
  await limiter.take()
  const [controller, reason] = [new AbortController(), new Error('shutdown')]
  const waiting = Array.from({ length: 15 }, () => timed(() => limiter.acquire(1, { signal: controller.signal })))
  const behind = limiter.acquire() // in 32 s, if nobody gives up
  await until(async () => (await limiter.peek()).fullAfter + performance.now() - start > 33_000)
  assert.equal(getEventListeners(controller.signal, 'abort').length, 1)
  controller.abort(reason)
  for (const { error } of await Promise.all(waiting)) {
    assert.deepEqual([error.name, error.code, error.cause], ['AbortError', 'ABORT_ERR', reason])
  }
  assert.equal(getEventListeners(controller.signal, 'abort').length, 0)
  assert.equal((await behind).allowed, true)
  within(performance.now() - start, 1_900, 25_000)
  await limiter.reset()
  await assert.rejects(limiter.acquire(1, { signal: controller.signal }), { name: 'AbortError' })
  assert.equal((await limiter.peek()).remaining, 1, 'one that was aborted before asks nobody')
})

test('what is wrong is told by its name, before anything is sent', async (t) => {
  const { bed, client, limiter } = await limited(t, { limit: 5, per: HOUR })
  await client.ping(2_000)
  await bed.ask('monitor 0 start')
  const rate = { limit: 5, per: 1_000 }
  const rates = [
    [[42, rate], 'name = 42'],
    [['', rate], 'name'],
    [['a\ud800', rate], 'name'],
    [['api'], 'limit = undefined'],
    [['api', 5], 'options = 5'],
    [['api', { limit: 5 }], 'per = undefined'],
    [['api', { ...rate, limit: -1 }], 'limit = -1'],
    [['api', { ...rate, strict: 'yes' }], 'strict = "yes"'],
    [['api', { ...rate, strict: true, burst: 5 }], 'burst = 5'],
    [['api', { ...rate, limit: 1.5 }], 'limit = 1.5'],
    [['api', { ...rate, limit: 5n }], 'limit = 5n'],
    [['api', { ...rate, limit: 2 ** 33 }], 'limit = 8589934592'],
    [['api', { ...rate, burst: 0 }], 'burst = 0'],
    [['api', { ...rate, burst: '5' }], 'burst = "5"'],
    [['api', { ...rate, batch: 0 }], 'batch = 0'],
    [['api', { ...rate, batch: 6 }], 'batch = 6'],
    [['api', { ...rate, batch: '5' }], 'batch = "5"'],
    [['api', { ...rate, per: 0 }], 'per = '],
    [['api', { ...rate, per: -1 }], 'per = '],
    [['api', { ...rate, per: NaN }], 'per = '],
    [['api', { ...rate, per: Infinity }], 'per = '],
    [['api', { ...rate, per: '1s' }], 'per = "1s"'],
    [['api', { ...rate, interval: 1 }], 'interval = 1'],
  ]
  const invalid = (text) => (error) => {
    assert.ok(error instanceof QuorlockError && error.code === 'QUORLOCK_INVALID', error.stack)
    assert.ok(error.message.includes(text), `${error.message}: no ${text}`)
    return true
  }
  for (const [args, text] of rates) assert.throws(() => client.rateLimit(...args), invalid(text))
  const tokens = [[-1, 'n = -1'], [1.5, 'n = 1.5'], ['1', 'n = "1"'], [null, 'n = '], [6, 'n = 6'], [2 ** 53, 'n = ']]
  for (const [n, text] of tokens) {
    await assert.rejects(limiter.take(n), invalid(text))
    await assert.rejects(limiter.acquire(n), invalid(text))
    await assert.rejects(limiter.giveBack(n), invalid(text))
  }
  const options = [
    [{ wait: '5' }, 'wait = "5"'],
    [{ wait: -1 }, 'wait = '],
    [{ wait: NaN }, 'wait = '],
    [{ ttl: 5 }, 'ttl = 5'],
    [{ signal: {} }, 'signal = '],
    [5, 'options = 5'],
  ]
  for (const [given, text] of options) await assert.rejects(limiter.acquire(1, given), invalid(text))
  await assert.rejects(limiter.acquire({ wait: 5 }), invalid('n = an object'))
  const other = client.rateLimit('other', rate)
  for (const [args, text] of [
    [[], 'other = undefined'],
    [['other'], 'other = "other"'],
    [[limiter], 'other = "api"'],
    [[connect(t, bed.urls).rateLimit('other', rate)], 'other = "other"'],
    [[other, 1.5], 'each = 1.5'],
    [[other, 2 ** 33], 'each = 8589934592'],
  ]) {
    assert.throws(() => limiter.plus(...args), invalid(text))
  }
  assert.deepEqual(await bed.sent(0, 'api'), [])

  await bed.redis(0, 'RPUSH', 'lock:{api}:rate', 'x')
  const error = await fails(limiter.take(), 'QUORLOCK_REFUSED')
  assert.match(error.message, /holds a list, not a rate/)
})

test('a majority of three decides, with one of them down', async (t) => {
  const { bed, client, limiter } = await limited(t, { limit: 3, per: HOUR }, 3)
  assert.equal((await limiter.take()).allowed, true)
  await client.ping(2_000)
  await bed.ask('kill 0')
  assert.equal((await limiter.take()).allowed, true)
  assert.deepEqual([(await limiter.acquire()).remaining, (await limiter.take()).allowed], [0, false])
  await limiter.reset()
  assert.equal((await limiter.peek()).remaining, 3)
  await bed.ask('kill 1')
  const error = await fails(limiter.take(), 'QUORLOCK_UNAVAILABLE')
  assert.deepEqual([error.outcome, error.servers.length, error.lockName], ['unknown', 3, 'api'])
  await fails(limiter.acquire(1, { wait: 50 }), 'QUORLOCK_UNAVAILABLE')
  await fails(limiter.reset(), 'QUORLOCK_UNAVAILABLE')
})

test('a closed client takes nothing, and ends the waits', async (t) => {
  const { client, limiter } = await limited(t, { limit: 1, per: HOUR })
  await limiter.take()
  const waiting = fails(limiter.acquire(), 'QUORLOCK_CLOSED')
  await limiter.peek()
  await client.close()
  await waiting
  for (const call of [() => limiter.take(), () => limiter.acquire(), () => limiter.peek(), () => limiter.reset()]) {
    await fails(call(), 'QUORLOCK_CLOSED')
  }
})

test('several clients are never admitted more often than the limit allows', async (t) => {
  const rate = { limit: 300, per: 1_000, burst: 7 }
  const { bed } = await limited(t, rate)
  const now = async () => {
    const [seconds, micros] = await bed.redis(0, 'TIME')
    return Number(seconds) * 1_000 + Number(micros) / 1_000
  }
  const start = await now()
  const end = performance.now() + 1_000
  // A loaded machine leaves the bucket full at times, and that refill is lost. But after a refusal, the bucket cannot be full until it
  // has gained burst - 1 tokens. Whatever it gains in such times must be admitted.
  let refilling = 0
  let countedUntil = 0
  const take = async (limiter) => {
    const notFullUntil = performance.now() + ((rate.burst - 1) * rate.per) / rate.limit
    const decision = await limiter.take()
    if (!decision.allowed) {
      refilling += Math.max(0, notFullUntil - Math.max(performance.now(), countedUntil))
      countedUntil = Math.max(countedUntil, notFullUntil)
    }
    return decision
  }
  const hammer = async (_, i) => {
    const limiter = connect(t, bed.urls, patient).rateLimit('api', rate)
    let admitted = 0
    // Some wait, some ask again and again.
    while (performance.now() < end) admitted += (i % 2 ? await limiter.acquire() : await take(limiter)).allowed
    return admitted
  }
  const admitted = (await Promise.all(Array.from({ length: 6 }, hammer))).reduce((a, b) => a + b)
  const allowed = rate.burst + ((await now()) - start) * (rate.limit / rate.per)
  within(admitted, Math.max(1, Math.floor(refilling * (rate.limit / rate.per))), allowed, 'admitted')
})

test('one command a decision, on a key that runs out', async (t) => {
  const { bed, limiter } = await limited(t, { limit: 50, per: 60_000 })
  await limiter.take()
  await bed.ask('monitor 0 start')
  await Promise.all(Array.from({ length: 20 }, () => limiter.take()))
  assert.equal(await bed.ask('monitor 0 calls'), '20')
  within(await bed.redis(0, 'PTTL', 'lock:{api}:rate'), 1, 60_000)
})

test('a batch is one command, and decides the next calls', async (t) => {
  const { bed, limiter } = await limited(t, { limit: 10, per: HOUR, batch: 4 })
  assert.equal((await limiter.take()).remaining, 9)
  await bed.ask('monitor 0 start')
  const taken = await limiter.take(2)
  assert.deepEqual([taken.allowed, taken.remaining, taken.retryAfter], [true, 7, 0])
  assert.equal((await limiter.acquire()).remaining, 6)
  assert.equal(await bed.ask('monitor 0 count'), '0')
  assert.equal((await limiter.take()).remaining, 5)
  assert.equal(await bed.ask('monitor 0 calls'), '1')
  const refused = await limiter.take(6)
  assert.deepEqual([refused.allowed, refused.remaining], [false, 5])
  within(refused.retryAfter, 300_000, 360_000)
  await limiter.reset()
  assert.equal((await limiter.peek()).remaining, 10)
})

const ends = {
  'a wait that keeps it alive': async (connect) => {
    const limiter = connect().rateLimit('api', { limit: 2, per: 1_000, burst: 1 })
    await limiter.take()
    gc()
    await limiter.acquire()
    console.log('end')
  },
  'an idle limiter': async (connect) => {
    globalThis.limiter = connect().rateLimit('api', { limit: 1, per: 3_600_000 })
    await limiter.take()
    console.log('end')
  },
  'an aborted wait': async (connect) => {
    const limiter = connect().rateLimit('api', { limit: 1, per: 3_600_000 })
    await limiter.take()
    const controller = new AbortController()
    setTimeout(() => controller.abort(), 50)
    await limiter.acquire(1, { signal: controller.signal }).catch((error) => console.log(error.code))
    console.log('end')
  },
}
for (const [what, script] of Object.entries(ends)) {
  test(`the process ends after ${what}`, async (t) => {
    const bed = await testbed(t)
    const child = new Child(t, bed.urls[0], script, { flags: ['--expose-gc'] })
    await child.line('end')
    await child.end()
  })
}
