'use strict'
// Every option that takes milliseconds refuses a negative number and NaN.
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, fails, testbed } = require('./helpers.js')

test('an invalid duration is reported with its name, value and unit, before anything is sent', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const lease = await client.acquire('held')
  const atomic = client.atomic()
  await bed.ask('monitor 0 start')
  const takes = {
    ttl: [
      (ttl) => lease.extend(ttl),
      (ttl) => client.acquire('job', { ttl }),
      (ttl) => client.semaphore('pool', 1).acquire({ ttl }),
      (ttl) => atomic.compareAndSet('key', null, 'value', { ttl }),
      (ttl) => atomic.fencedSet('key', 'value', 1, { ttl }),
      (ttl) => atomic.replace('key', 'list', ['item'], { ttl }),
    ],
    wait: [
      (wait) => client.acquire('job', { wait }),
      (wait) => client.rateLimit('mail', { limit: 1, per: 1_000 }).acquire(1, { wait }),
      (wait) => atomic.transaction(['key'], () => {}, { wait }),
    ],
    maxHold: [(maxHold) => client.acquire('job', { maxHold })],
    serverTimeout: [async (serverTimeout) => connect(t, bed.urls, { serverTimeout })],
    claimWindow: [async (claimWindow) => connect(t, bed.urls, { claimWindow })],
    lockDelay: [async (lockDelay) => client.election('sched', { lockDelay })],
    keep: [async (keep) => client.runOnce('nightly', { keep })],
    retryAfter: [async (retryAfter) => client.runOnce('nightly', { keep: 1, retryAfter })],
    atLeastFor: [async (atLeastFor) => client.runOnce('nightly', { keep: 1, atLeastFor })],
    per: [async (per) => client.rateLimit('mail', { limit: 1, per })],
    timeout: [(timeout) => client.ping(timeout)],
    drain: [(drain) => client.close({ drain })],
  }
  for (const [parameter, calls] of Object.entries(takes)) {
    for (const [i, call] of calls.entries()) {
      for (const wrong of [-20_000, NaN]) {
        const { message } = await fails(call(wrong), 'QUORLOCK_INVALID')
        assert.ok(message.startsWith(`${parameter} = ${wrong} ms: `), `${parameter} ${i}: ${message}`)
      }
    }
  }
  // The core's errors use the JavaScript option names too, but leave the caller's own strings unchanged.
  const called = [
    [() => client.acquire('job', { maxHold: 5 }), /^maxHold = 5 ms: .* with this serverTimeout and drift$/],
    [async () => connect(t, bed.urls, { serverTimeout: 0 }), /^serverTimeout = 0 ms: /],
    [async () => connect(t, bed.urls, { claimWindow: 1 }), /^claimWindow = 1 ms: /],
    [async () => connect(t, bed.urls, { clientKey: '/none' }), /^clientKey = .*: needs clientCert too/],
    [() => client.acquireAll(['max_hold', 'max_hold']), /^names = "max_hold": /],
    [() => client.acquire('job', { max_hold: 5 }), /^max_hold = 5: is not an option here: use `maxHold`$/],
    [() => client.acquire('job', { max_ttl: 5 }), /^max_ttl = 5: is not an option here$/],
    [() => client.ping(366 * 24 * 3_600_000), /^timeout = 31622400000 ms: is longer than a year/],
    [() => client.ping(Infinity), /^timeout = /],
  ]
  for (const [call, message] of called) assert.match((await fails(call(), 'QUORLOCK_INVALID')).message, message)
  assert.equal(await bed.ask('monitor 0 count'), '0')
  assert.equal(await lease.release(), true, 'the client is not closed')
})
