'use strict'
// What only Node.js has of scheduled jobs: dates, thrown values, signals and telemetry. The scenarios cover what a tick means.
const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { EventEmitter, once } = require('node:events')
const { hostname } = require('node:os')
const { AsyncLocalStorage } = require('node:async_hooks')
const test = require('node:test')
const { runInNewContext } = require('node:vm')
const { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } = require('@opentelemetry/sdk-trace')
const { instrument, uninstrument } = require('../lib/telemetry.js')
const { connect, fails, package_, testbed, until, warnings } = require('./helpers.js')

const LONG = 60_000
const at = 1_750_000_020_000
const never = () => assert.fail('the body must not run')

async function machines(t) {
  const bed = await testbed(t)
  const options = { serverTimeout: 10_000, ttl: 600_000 }
  return [connect(t, bed.urls, options), connect(t, bed.urls, options), bed]
}

/** Starts a run that lasts until `end()` is called. */
async function running(job, options) {
  const events = new EventEmitter()
  const begun = once(events, 'begun')
  const ended = job.run((run) => (events.emit('begun', run), once(events, 'end')), options)
  const [run] = await Promise.race([begun, ended])
  return { run, end: () => (events.emit('end'), ended) }
}

test('the body gets its run, and its value is returned as it is', async (t) => {
  const [a, b] = await machines(t)
  const [job, value] = [a.scheduled('report', { every: 60_000 }), new Map()]
  assert.equal(job.name, 'report')
  const first = await job.attempt(({ lease, ...run }) => {
    assert.deepEqual(run, { tick: new Date(at), lastTick: null, attempt: 1, fence: lease.fence })
    assert.deepEqual([lease.name, lease.held, lease.signal.aborted], ['report', true, false])
    run.tick.setTime(0)
    return value
  }, { at: at + 1_000 })
  assert.deepEqual(first, { ran: true, tick: new Date(at), value })
  assert.equal(first.value, value)
  assert.equal((await b.inspect('report')).held, false)
  assert.deepEqual(await job.run(async ({ lastTick }) => lastTick, { at: new Date(at + 60_000) }), new Date(at))
  assert.equal(await job.run(never, { at }), undefined)
})

test('a skip reports its reason and the record, with dates and nulls', async (t) => {
  const [a, b] = await machines(t)
  const job = b.scheduled('report', { wait: 0 })
  assert.deepEqual(await job.record(), { lastSuccess: null, lastAttempt: null, successAge: null })
  const { run, end } = await running(a.scheduled('report'), { at })
  const busy = await job.attempt(never, { at })
  const { started, host } = busy.record.lastAttempt
  assert.ok(started instanceof Date && hostname().startsWith(host), `${started} on ${host}`)
  const tick = new Date(at)
  const lastAttempt = { tick, attempt: 1, host, fence: run.fence, started, duration: null, outcome: 'running', exitStatus: null, errorType: null }
  assert.deepEqual(busy, { ran: false, tick, skipped: 'busy', record: { lastSuccess: null, lastAttempt, successAge: null } })
  await end()
  const { skipped, record } = await job.attempt(never, { at })
  assert.equal(skipped, 'done')
  assert.deepEqual(record.lastSuccess, { ...lastAttempt, outcome: 'succeeded', duration: record.lastSuccess.duration })
  assert.deepEqual([typeof record.lastSuccess.duration, typeof record.successAge], ['number', 'number'])
  assert.deepEqual((await a.jobRecord('report')).lastAttempt, record.lastSuccess)
})

test('a time keeps its milliseconds, as a number or a Date of any realm', async (t) => {
  const [a] = await machines(t)
  const times = [at + 1, at + 2.9, new Date(at + 3), runInNewContext(`new Date(${at + 4})`)]
  for (const [i, time] of times.entries()) {
    assert.equal(await a.scheduled('report').run(({ tick }) => tick.getTime(), { at: time }), at + i + 1)
  }
})

test('an invalid time is refused, and runs nothing', async (t) => {
  const [a] = await machines(t)
  const job = a.scheduled('report', { every: 60_000 })
  for (const time of [new Date(NaN), NaN, Infinity, -Infinity, -1, new Date(-1), 1e300, 2 ** 64, null, '2025-06-15', 5n, {}]) {
    assert.match((await fails(job.run(never, { at: time }), 'QUORLOCK_INVALID')).message, /^at = .+: must be a/)
  }
  for (const time of [0, at / 1000, at * 1000, new Date(8.64e15), 2 ** 63]) await fails(job.run(never, { at: time }), 'QUORLOCK_INVALID')
  assert.match((await fails(job.run(never, new Date(at)), 'QUORLOCK_INVALID')).message, /{ at: date }/)
  assert.equal((await job.record()).lastAttempt, null)
})

test('invalid arguments are refused by name, those of a job immediately', async (t) => {
  const [a] = await machines(t)
  const options = [
    [60_000, /{ every: 60000 }/],
    [{ every: 0 }, /^every = /],
    [{ every: NaN }, /^every = NaN/],
    [{ cron: '@daily', timezone: 'UTC' }, /^timezone = .*`tz`/],
    [{ overlap: 'queue' }, /^overlap = "queue"/],
    [{ maxAttempts: 0 }, /^maxAttempts = 0/],
    [{ maxAttempts: 2 ** 32 }, /^maxAttempts = 4294967296/],
    [{ max_attempts: 1 }, /use `maxAttempts`/],
    [{ retryAfter: -1 }, /^retryAfter = -1/],
    [{ maxHold: 5 }, /maxHold = 5/],
    [{ keep: 1 }, /^keep = 1: is not an option/],
  ]
  for (const [wrong, message] of options) assert.throws(() => a.scheduled('report', wrong), { code: 'QUORLOCK_INVALID', message })
  const job = a.scheduled('report', { every: 1_000, cron: undefined, overlap: undefined, maxAttempts: undefined })
  const calls = [
    [() => job.run(), /^body = /],
    [() => job.run(never, { wait: 0 }), /^wait = 0: is not an option/],
    [() => a.jobMetrics(['report', 7]), /^names\[1\] = 7/],
  ]
  for (const [call, message] of calls) await assert.rejects(call, { code: 'QUORLOCK_INVALID', message })
})

test('what the body throws propagates, and only its type is recorded', async (t) => {
  const [a, , bed] = await machines(t)
  class PaymentError extends Error {}
  const thrown = [
    [new TypeError('secret'), 'TypeError'],
    [Object.assign(new PaymentError('secret'), { name: 'secret' }), 'PaymentError'],
    [{ constructor: { name: 'secret' } }, 'Object'],
    [new (class extends Error {})('secret'), 'object'],
    [Object.create(null), 'object'],
    ['secret', 'string'],
    [Symbol('secret'), 'symbol'],
    [function secret() {}, 'function'],
    [0, 'number'],
    [null, 'object'],
    [undefined, 'undefined'],
  ]
  const job = a.scheduled('report')
  await bed.ask('monitor 0 start')
  for (const [i, [value, errorType]] of thrown.entries()) {
    const [{ status, reason }] = await Promise.allSettled([job.run(() => { throw value }, { at })])
    assert.ok(status === 'rejected' && reason === value, errorType)
    const { lastAttempt } = await job.record()
    assert.deepEqual([lastAttempt.outcome, lastAttempt.attempt, lastAttempt.errorType], ['failed', i + 1, errorType])
  }
  assert.deepEqual(await bed.sent(0, 'secret'), [])
})

test("the body's error propagates even if it cannot be recorded", async (t) => {
  const [a, b] = await machines(t)
  const own = new RangeError('of the body')
  const body = async () => {
    await b.breakLock('report')
    throw own
  }
  await assert.rejects(a.scheduled('report').run(body, { at }), (error) => error === own)
  assert.equal((await b.jobRecord('report')).lastAttempt.outcome, 'lost')
})

test('a lost lease aborts its signal, and the tick does not succeed', async (t) => {
  const [a, b] = await machines(t)
  const body = async ({ lease }) => {
    const aborted = once(lease.signal, 'abort')
    await b.breakLock('report')
    await fails(lease.confirm(), 'QUORLOCK_LOST')
    await aborted
  }
  await fails(a.scheduled('report').run(body, { at }), 'QUORLOCK_LOST')
  assert.equal((await b.jobRecord('report')).lastSuccess, null)
})

test('a generator does not count as a tick that has succeeded', async (t) => {
  const [a] = await machines(t)
  const job = a.scheduled('report')
  const generators = [function* () { yield }, async function* () { yield }]
  for (const body of [...generators, ...generators.map((generator) => () => generator())]) {
    assert.match((await fails(job.run(body, { at }), 'QUORLOCK_INVALID')).message, /generator/)
  }
  assert.equal(await job.run(() => 'sent', { at }), 'sent')
})

test('an abort releases a lease that is already on its way to JavaScript', async (t) => {
  const [a, b, bed] = await machines(t)
  const controller = new AbortController()
  const attempt = a.scheduled('report').run(never, { at, signal: controller.signal })
  // Another process waits for the start, so that this event loop cannot receive the lease in the meantime.
  const waitForStart = `const client = new (require('.').Client)(process.argv[1], { serverTimeout: 10_000 })
    ;(async () => { while (!(await client.jobRecord('report')).lastAttempt); })()`
  execFileSync(process.execPath, ['-e', waitForStart, bed.urls[0]], { cwd: package_, timeout: LONG })
  controller.abort()
  await assert.rejects(attempt, { name: 'AbortError' })
  await until(async () => !(await b.inspect('report')).held, LONG)
  assert.equal(await b.scheduled('report').run((run) => run.attempt, { at }), 2)
})

test('a drain lets a run finish, and admits only the jobs that it starts', async (t) => {
  const [a, b] = await machines(t)
  const inTimer = (start) => new Promise((resolve) => setImmediate(() => resolve(start())))
  const outside = AsyncLocalStorage.snapshot()
  let closing
  await a.scheduled('report').run(async ({ lease }) => {
    await a.ping()
    closing = a.close({ drain: LONG })
    const mail = a.scheduled('mail')
    await fails(outside(() => mail.run(never, { at })), 'QUORLOCK_CLOSED')
    assert.equal(await outside(() => mail.run(() => 'within', { at, within: lease })), 'within')
    assert.equal(await mail.run(() => 'awaited', { at: at + 1 }), 'awaited')
    assert.equal(await inTimer(() => mail.run(() => 'in a timer', { at: at + 2 })), 'in a timer')
    await mail.forget()
  }, { at })
  await closing
  assert.deepEqual((await b.jobRecord('report')).lastSuccess.tick, new Date(at))
})

test('close leaves the lock of a run until its body ends', async (t) => {
  const [a, b] = await machines(t)
  const { run, end } = await running(a.scheduled('report'), { at })
  await a.close()
  assert.equal(run.lease.signal.reason.code, 'QUORLOCK_LOST')
  assert.equal((await b.inspect('report')).held, true)
  await fails(end(), 'QUORLOCK_LOST')
  await until(async () => !(await b.inspect('report')).held, LONG)
})

test('a body that waits for its own job gets a warning, or an error if it passes its lease', async (t) => {
  const [a] = await machines(t)
  const warned = warnings(t)
  const job = a.scheduled('report', { wait: 1 })
  const waits = [() => job.run(never, { at }), () => job.forget(), () => a.acquire('report', { wait: 1 })]
  await job.run(async ({ lease }) => {
    for (const [i, wait] of waits.entries()) {
      await Promise.allSettled([wait()])
      assert.equal(warned('report').filter(({ message }) => message.includes('the very code that waits')).length, i + 1)
    }
    await fails(job.run(never, { at, within: lease }), 'QUORLOCK_INVALID')
  }, { at })
})

test('jobMetrics takes one name or several', async (t) => {
  const [a] = await machines(t)
  await a.scheduled('report').run(() => {}, { at })
  assert.equal(await a.jobMetrics('report'), await a.jobMetrics(['report']))
  const page = await a.jobMetrics(['report', 'backup'])
  assert.match(page, /^quorlock_job_last_success_timestamp_seconds{name="report"} [1-9]/m)
  assert.match(page, /^quorlock_job_last_success_timestamp_seconds{name="backup"} 0$/m)
})

test('a run has an acquire span and a hold span, and a skip only the first', async (t) => {
  const spans = new InMemorySpanExporter()
  instrument({ tracerProvider: new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }) })
  t.after(uninstrument)
  const [a] = await machines(t)
  const job = a.scheduled('traced', { maxAttempts: 1 })
  await job.run(() => job.run(never, { at: at + 1 }), { at })
  await job.run(never, { at })
  await assert.rejects(job.run(() => Promise.reject(new Error('failed')), { at: at + 1 }), /failed/)
  await job.run(never, { at: at + 1 })
  const own = spans.getFinishedSpans().filter(({ attributes }) => attributes['quorlock.name'] === 'traced')
  const ends = own.map(({ attributes }) => attributes['quorlock.outcome'] ?? attributes['quorlock.end'])
  assert.deepEqual(ends, ['acquired', 'busy', 'released', 'done', 'acquired', 'released', 'refused'])
})
