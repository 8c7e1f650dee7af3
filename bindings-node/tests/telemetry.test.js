'use strict'
// Spans and metrics, as OpenTelemetry's own SDK receives them, and the Prometheus text format.
const assert = require('node:assert/strict')
const diagnostics = require('node:diagnostics_channel')
const test = require('node:test')
const { setFlagsFromString } = require('node:v8')
const { runInNewContext } = require('node:vm')
const { context, trace } = require('@opentelemetry/api')
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks')
const { MeterProvider, MetricReader } = require('@opentelemetry/sdk-metrics')
const { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } = require('@opentelemetry/sdk-trace')
const { Client } = require('../index.js')
const native = require('../lib/native.js')
const { instrument, uninstrument } = require('../lib/telemetry.js')
const { connect, testbed, until } = require('./helpers.js')

const spans = new InMemorySpanExporter()
const tracing = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] })
trace.setGlobalTracerProvider(tracing)
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())

const failing = () => assert.fail('a bug in the names function')
for (const [names, labels] of [[undefined, {}], [failing, {}], [true, { lock: 'orders/42' }], [(name) => name.split('/')[0], { lock: 'orders' }]]) {
  test(`acquires and holds produce spans and metrics with ${JSON.stringify(labels)}`, async (t) => {
    const reader = new MetricReader()
    spans.reset()
    instrument({ names, meterProvider: new MeterProvider({ readers: [reader] }) })
    t.after(uninstrument)
    const client = connect(t, (await testbed(t)).urls)
    const request = await tracing.getTracer('test').startActiveSpan('request', async (span) => {
      await client.withLock('orders/42', async () => assert.equal(await client.tryAcquire('orders/42'), null))
      const lease = await client.election('orders/42').campaign()
      await client.breakLock('orders/42')
      await assert.rejects(lease.confirm())
      return span.spanContext().spanId
    })
    await until(() => spans.getFinishedSpans().length === 5)
    const recorded = spans.getFinishedSpans().map(({ name, attributes, status, parentSpanContext }) => {
      assert.deepEqual([parentSpanContext.spanId, attributes['quorlock.name']], [request, 'orders/42'])
      return `${name} ${attributes['quorlock.outcome'] ?? attributes['quorlock.end']} ${status.code}`
    })
    const acquired = 'quorlock.acquire acquired 0'
    assert.deepEqual(recorded.sort(), [acquired, acquired, 'quorlock.acquire busy 0', 'quorlock.hold released 0', 'quorlock.hold taken 2'])

    const [{ metrics }] = (await reader.collect()).resourceMetrics.scopeMetrics
    const points = (name) =>
      metrics.find(({ descriptor }) => descriptor.name === `quorlock.${name}`).dataPoints.map(({ attributes, value }) => [attributes, value.count ?? value])
    assert.deepEqual(points('acquires'), [[{ ...labels, outcome: 'acquired' }, 2], [{ ...labels, outcome: 'busy' }, 1]])
    assert.deepEqual(points('lost'), [[{ ...labels, reason: 'taken' }, 1]])
    assert.deepEqual([points('wait'), points('hold'), points('holding')], [[[labels, 3]], [[labels, 2]], [[{}, 0]]])
    const [{ address, calls }] = client.stats().servers
    assert.deepEqual(points('server.calls').find(([{ server }]) => server === address), [{ server: address }, calls])

    uninstrument()
    await client.withLock('orders/42', () => {})
    assert.equal(spans.getFinishedSpans().length, 5)
  })
}

function measured(t) {
  const reader = new MetricReader()
  spans.reset()
  instrument({ meterProvider: new MeterProvider({ readers: [reader] }) })
  t.after(uninstrument)
  return async (name) => {
    const [{ metrics }] = (await reader.collect()).resourceMetrics.scopeMetrics
    return metrics.find(({ descriptor }) => descriptor.name === `quorlock.${name}`).dataPoints
  }
}

test('a hold has ended when its release returns', async (t) => {
  const points = measured(t)
  const client = connect(t, (await testbed(t)).urls)
  const holds = () => spans.getFinishedSpans().filter(({ name }) => name === 'quorlock.hold')
  let [count, events] = [0, 0]
  const see = ({ message, name }) => (events += message === 'ended' && name.startsWith('held'))
  diagnostics.subscribe('quorlock:debug', see)
  t.after(() => diagnostics.unsubscribe('quorlock:debug', see))
  const ends = [
    ...Array(50).fill(() => client.withLock('held', () => {})),
    () => client.runOnce('held once', { keep: 60_000 }, () => 1),
    async () => await (await client.acquire('held elsewhere')).export(),
  ]
  for (const end of ends) {
    await end()
    assert.equal(holds().length, ++count)
  }
  const readers = []
  for (const i of [0, 1, 2]) {
    const take = async (span) => readers.push([await client.rwLock('held by many').read.acquire(), span.spanContext().spanId])
    await tracing.getTracer('test').startActiveSpan(String(i), take)
  }
  for (const [reader, parent] of [readers[1], readers[2], readers[0]]) {
    await reader.release()
    assert.deepEqual([holds().length, holds().at(-1).parentSpanContext.spanId], [++count, parent])
  }
  await until(() => events === count)
  assert.equal((await points('hold'))[0].value.count, count, "the core's events count nothing twice")
})

test('a multi-lock that is lost at its release has a failed span', async (t) => {
  const points = measured(t)
  const client = connect(t, (await testbed(t)).urls)
  for (let i = 0; i < 20; i++) await assert.rejects(client.withLockAll(['a', 'b'], () => client.breakLock('b')), { code: 'QUORLOCK_LOST' })
  const holds = spans.getFinishedSpans().filter(({ name }) => name === 'quorlock.hold')
  assert.deepEqual(holds.map(({ attributes }) => attributes['quorlock.end']), Array(20).fill('taken'))
  await until(async () => (await points('lost'))[0].value === 40)
})

test('a loss ends the span of the reader that has found it', async (t) => {
  measured(t)
  const client = connect(t, (await testbed(t)).urls)
  let events = 0
  const see = ({ message, name }) => (events += message === 'ended' && name === 'readers')
  diagnostics.subscribe('quorlock:debug', see)
  t.after(() => diagnostics.unsubscribe('quorlock:debug', see))
  const readers = [await client.rwLock('readers').read.acquire(), await client.rwLock('readers').read.acquire()]
  await client.breakLock('readers')
  for (const [i, reader] of readers.entries()) {
    await assert.rejects(reader.release(), { code: 'QUORLOCK_LOST' })
    await until(() => events === i + 1)
    assert.equal(spans.getFinishedSpans().filter(({ name }) => name === 'quorlock.hold').length, i + 1)
  }
})

test('counters keep the calls of collected clients', async (t) => {
  const points = measured(t)
  const { urls } = await testbed(t)
  setFlagsFromString('--expose-gc')
  const gc = runInNewContext('gc')
  const use = async () => {
    const client = new Client(urls)
    await client.withLock('a', () => {})
    await client.close()
    return client.stats().servers[0]
  }
  let total = 0
  for (let i = 0; i < 3; i++) {
    const { address, calls } = await use()
    total += calls
    // The last entry is that of the collected clients.
    await until(() => (gc(), native.allStats().at(-1).servers.some((each) => each.address === address && each.calls >= total)))
    assert.ok((await points('server.calls')).find(({ attributes }) => attributes.server === address).value >= total)
  }
})

test('prometheus() returns the text format, and refuses invalid labels', async (t) => {
  const client = connect(t, 'memory://telemetry')
  await client.withLock('a', () => assert.match(client.prometheus({ worker: 7 }), /^quorlock_holding{worker="7"} 1$/m))
  assert.throws(() => client.prometheus({ 'a-b': 1 }), /labels = "a-b"/)
  assert.throws(() => instrument({ names: 'yes' }), /names = "yes"/)
})

test('rate limit calls are counted, also after their client was collected', async (t) => {
  const reader = new MetricReader()
  instrument({ meterProvider: new MeterProvider({ readers: [reader] }) })
  t.after(uninstrument)
  const { urls } = await testbed(t)
  const use = async () => {
    const client = new Client(urls, { serverTimeout: 5000 })
    const limit = client.rateLimit('a', { limit: 4, per: 3_600_000, batch: 2 })
    for (let i = 0; i < 5; i++) await limit.take()
    assert.deepEqual(client.rateLimitStats(), { allowed: 4, denied: 1, unavailable: 0, refused: 0, cancelled: 0, waiting: 0, waited: 0 })
    assert.match(client.prometheus(), /^quorlock_rate_limit_calls_total{outcome="denied"} 1$/m)
    await client.close()
    return client.stats().servers[0].address
  }
  const check = async () => {
    const [{ metrics }] = (await reader.collect()).resourceMetrics.scopeMetrics
    const points = (name) => metrics.find(({ descriptor }) => descriptor.name === `quorlock.rate_limit.${name}`).dataPoints
    const calls = Object.fromEntries(points('calls').map(({ attributes, value }) => [attributes.outcome, value]))
    assert.deepEqual(calls, { allowed: 4, denied: 1, unavailable: 0, refused: 0, cancelled: 0 })
    assert.deepEqual([points('waiting')[0].value, points('waited')[0].value], [0, 0])
  }
  const address = await use()
  await check()
  setFlagsFromString('--expose-gc')
  const gc = runInNewContext('gc')
  await until(() => (gc(), native.allStats().at(-1).servers.some((each) => each.address === address)))
  await check()
})
