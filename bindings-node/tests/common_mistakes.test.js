'use strict'
// Common mistakes cause an error or a warning that says what to write instead.
const assert = require('node:assert/strict')
const test = require('node:test')
const { Client } = require('../index.js')
const { Child, connect, fails, testbed, until, warnings } = require('./helpers.js')

const never = () => assert.fail('the body must not run')

test('without a subscriber, a warning goes to process.emitWarning, and is not repeated', async (t) => {
  const [url] = (await testbed(t)).urls
  const script = async (connect, subscribe) => {
    if (subscribe) require('node:diagnostics_channel').subscribe('quorlock:warn', () => console.log('event'))
    process.on('warning', (warning) => console.log(warning.name, warning.message))
    const client = connect()
    await client.withLock('job', async () => {
      for (let i = 0; i < 2; i++) await client.withLock('job', { signal: AbortSignal.abort() }, () => {}).catch(() => {})
    })
    await client.close()
  }
  const run = async (subscribe) => {
    const child = new Child(t, url, script, { args: [subscribe], flags: ['--no-warnings'] })
    await child.end()
    return child.lines.filter((line) => line === 'event' || line.includes('name="job"'))
  }
  assert.match((await run(false)).join('\n'), /^QuorlockWarning possible deadlock: .*`within`.* name="job"$/)
  assert.deepEqual(await run(true), ['event', 'event'])
})

test('without a subscriber, nesting is detected without slowing down every promise', async (t) => {
  const [url] = (await testbed(t)).urls
  const script = async (connect) => {
    process.on('warning', (warning) => console.log(warning.message))
    const client = connect()
    const attempt = async (name) => await client.withLock(name, { signal: AbortSignal.abort() }, () => {}).catch(() => {})
    let entered, finish
    const inside = new Promise((resolve) => (entered = resolve))
    const holder = client.withLock('unrelated', () => new Promise((resolve) => entered((finish = resolve))))
    await inside
    await client.withLock('outer', async () => {
      await client.withLock('inner', async () => {
        await new Promise(setImmediate)
        await attempt('unrelated')
        await attempt('outer')
        Error.stackTraceLimit = Infinity
        console.log('numbered frames', /body \d/.test(new Error().stack))
      })
    })
    finish()
    await holder
    // A promise is the current resource only while promise hooks are enabled.
    console.log('hooks', require('node:async_hooks').executionAsyncResource() instanceof Promise)
    await client.close()
  }
  const child = new Child(t, url, script, { flags: ['--no-warnings'] })
  await child.end()
  const deadlocks = child.lines.filter((line) => line.startsWith('possible deadlock'))
  assert.deepEqual(deadlocks.map((line) => line.split(' ').at(-1)), ['name="outer"'])
  assert.ok(child.lines.includes('numbered frames false'))
  assert.ok(child.lines.includes('hooks false'), child.lines.join('\n'))
})

test('options can follow the function', async (t) => {
  const client = connect(t, (await testbed(t)).urls)
  const once = { wait: 0 }
  const leases = [await client.acquire('job'), await client.semaphore('job', 1).acquire(), await client.rwLock('job').write.acquire()]
  await fails(client.withLock('job', never, once), 'QUORLOCK_BUSY')
  await fails(client.withLockAll(['job'], never, once), 'QUORLOCK_BUSY')
  await fails(client.semaphore('job', 1).withLock(never, once), 'QUORLOCK_BUSY')
  await fails(client.rwLock('job').read.withLock(never, once), 'QUORLOCK_BUSY')
  await fails(client.runOnce('job', never, { keep: 0, ...once }), 'QUORLOCK_BUSY')
  await fails(client.withLock('job', never, { tll: 1 }), 'QUORLOCK_INVALID')
  assert.equal(await client.withLock('free', () => 1, null), 1)
  await Promise.all(leases.map((lease) => lease.release()))
})

test("redlock's arguments and methods are refused with advice", async (t) => {
  const client = connect(t, 'memory://mistakes')
  const habits = [
    [() => client.acquire(['job'], 5000), /acquireAll/],
    [() => client.acquire('job', 5000), /\{ ttl: 5000 \}/],
    [() => client.withLock('job', 5000, never), /\{ ttl: 5000 \}/],
    [() => client.acquire('job', { timeout: 5000 }), /`ttl`.*`wait`/],
    [() => client.acquire('job', { blocking: false }), /tryAcquire/],
    [() => client.acquire('job', { retryCount: 0 }), /`wait`/],
    [() => client.using(['job'], 5000, never), /withLock/],
    [() => client.semaphore('pool', 1).release(), /on the lease/],
    [() => client.withLock('job', (lease) => lease.unlock()), /release\(\)/],
    [() => new Client({ host: 'localhost' }), /redis:\/\/.*fromRedis/],
    [() => new Client([{ sendCommand: never }]), /fromRedis/],
    [() => new Client('memory://mistakes', { host: 'localhost' }), /pass a URL/],
  ]
  for (const [call, advice] of habits) await assert.rejects(async () => await call(), advice)
})

test('the label appears in errors and events', async (t) => {
  const client = connect(t, (await testbed(t)).urls, { label: 'invoice-run' })
  const warned = warnings(t)
  const lease = await client.acquire('job')
  const busy = await fails(client.acquire('job', { wait: 0, label: 'retry' }), 'QUORLOCK_BUSY')
  assert.deepEqual([busy.label, busy.toJSON().label], ['retry', 'retry'])
  await client.breakLock('job')
  assert.equal((await fails(lease.confirm(), 'QUORLOCK_LOST')).label, 'invoice-run')
  await until(() => warned('job').some((event) => event.label === 'invoice-run'))
})

test('ping has a default timeout', async (t) => {
  const bed = await testbed(t)
  await bed.ask('freeze 0')
  assert.equal((await connect(t, bed.urls).ping())[0].up, false)
  await bed.ask('thaw 0')
})
