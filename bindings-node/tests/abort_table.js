'use strict'
// Aborts each operation that takes a signal at its 1st, 2nd, ... request or reply, until it runs to its end. Afterwards the same call must
// succeed from this client and another, no job may run twice, and no lease, waiter or connection may be left.
const assert = require('node:assert/strict')
const { getEventListeners, once } = require('node:events')
const { connect, createServer } = require('node:net')
const { testbed, until } = require('./helpers.js')
const { Table, newCase, newClient, operations } = require('./operations.js')

const HANG = 60_000

// When the abort happens. Each gets a function that passes the data on. A request has only the first.
const moments = {
  'in transit': (forward, abort) => {
    abort()
    setImmediate(forward)
  },
  // The event loop is blocked, so a result that another thread completes has to wait in its queue.
  arrived: (forward, abort) => {
    forward()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3)
    abort()
  },
  read: (forward, abort) => {
    forward()
    setImmediate(() => setImmediate(abort))
  },
}

// A TCP proxy for each server. `intercept(forward, isReply)` sees all that they carry.
class Proxies {
  sockets = new Set()
  intercept

  async start(t, urls) {
    this.urls = await Promise.all(urls.map(async (url) => {
      const server = createServer({ noDelay: true }, (client) => this.#join(client, new URL(url))).listen(0, '127.0.0.1')
      t.after(() => void server.close())
      await once(server, 'listening')
      return `redis://127.0.0.1:${server.address().port}`
    }))
    return this
  }

  #join(client, { hostname, port }) {
    const server = connect({ host: hostname, port, noDelay: true })
    this.sockets.add(client.on('close', () => this.sockets.delete(client)))
    for (const [from, to] of [[client, server], [server, client]]) {
      from.on('error', () => {}).on('close', () => to.end())
      from.on('data', (data) => {
        if (!this.intercept) return to.write(data)
        from.pause()
        this.intercept(() => (to.write(data), from.resume()), from === server)
      })
    }
  }
}

// Makes the call wait, and returns a function that lets it continue once it is queued or has ended.
async function obstruct(operation, context, rival) {
  const { name } = context
  if (operation.owner === 'RateLimit') {
    context.rate = { limit: 2, per: 100 }
    await rival.rateLimit(name, context.rate).take(2)
    return async () => {}
  }
  const lock = { semaphore: rival.semaphore(name, 1), read: rival.rwLock(name).write, write: rival.rwLock(name).read }[operation.variant]
  const lease = await (lock ? lock.acquire() : rival.acquire(operation.member.endsWith('All') ? `${name}/2` : name))
  const isQueued = async () => (await rival.status(lease.name)).waiters > 0
  return async (hasEnded) => {
    await until(() => hasEnded() || isQueued(), HANG)
    // An aborted call must leave the queue without the help of a handoff.
    if (hasEnded()) await until(async () => context.client.stats().waiting === 0 && !(await isQueued()), HANG)
    await lease.release()
  }
}

async function call(operation, context, signal) {
  const valid = await operation.validArguments(context)
  return operation.call(await operation.receiver(context), { ...valid, options: { ...valid.options, signal } })
}

// Returns the call's outcome, or nothing if it has ended before this step. Step 0 is the call's first suspension.
async function abortAt(step, moment, operation, context, { proxies, rival, isBusy }) {
  const [controller, reason] = [new AbortController(), new Error('shutdown')]
  const abort = () => controller.abort(reason)
  const [valid, unblock] = [await operation.validArguments(context), isBusy && (await obstruct(operation, context, rival))]
  const receiver = await operation.receiver(context)
  let [count, hasEnded] = [0, false]
  proxies.intercept = (forward, isReply) =>
    (isReply || moment === 'in transit') && ++count === step ? moments[moment](forward, abort) : forward()
  const ended = Promise.allSettled([operation.call(receiver, { ...valid, options: { ...valid.options, signal: controller.signal } })])
  if (step === 0) abort()
  ended.then(() => (hasEnded = true))
  const [[outcome]] = await Promise.all([ended, unblock && unblock(() => hasEnded)])
  proxies.intercept = undefined
  if (count >= step) return { ...outcome, signal: controller.signal }
  assert.equal(outcome.reason, undefined)
}

async function assertNothingIsLeft({ client, name }, rival) {
  const isFree = ({ lock, permits, rw, waiters }) => !lock.held && permits.length + rw.length + waiters === 0
  await until(async () => (await Promise.all([rival.status(name), rival.status(`${name}/2`)])).every(isFree), HANG)
  await until(() => client.stats().holding + client.stats().waiting + client.rateLimitStats().waiting === 0, HANG)
}

async function assertInvariant(operation, context, { status, reason, signal }, { rival, isBusy }) {
  const isJob = /^(RunOnce|ScheduledJob)\.|runOnce/.test(operation.id)
  if (status === 'rejected') {
    assert.deepEqual([reason.name, reason.code, reason.cause, context.runs], ['AbortError', 'ABORT_ERR', signal.reason, 0], reason.message)
  }
  assert.equal(getEventListeners(signal, 'abort').length, 0)
  await assertNothingIsLeft(context, rival)
  if (operation.owner === 'RateLimit' && !isBusy) {
    const { remaining } = await rival.rateLimit(context.name, context.rate).peek()
    assert.ok(context.rate.limit - remaining <= (operation.variant === 'batch' ? 2 : 1), 'the tokens were taken twice')
  }
  const own = context.client
  for (const client of [own, rival]) {
    context.client = client
    // A single attempt can meet the release of a request that was still in transit.
    await until(async () => (await call(operation, context, AbortSignal.timeout(HANG))) !== null || !operation.member.startsWith('try'), HANG)
  }
  context.client = own
  if (isJob) assert.equal(context.runs, 1)
  await assertNothingIsLeft(context, rival)
}

// With `isBusy`, a rival has the lock until the call waits for it. With `isCold`, each call has to connect first.
async function abortTable(t, { servers = 1, isBusy = false, isCold = false, only = () => true }) {
  const bed = await testbed(t, servers)
  const setting = { proxies: await new Proxies().start(t, bed.urls), rival: newClient(bed.urls), isBusy }
  t.after(() => setting.rival.close())
  const [table, kept] = [new Table(), []]
  for (const operation of operations.filter((each) => each.takes('signal') && only(each))) {
    let client = newClient(setting.proxies.urls)
    await call(operation, newCase(client))
    for (const moment of Object.keys(moments)) {
      for (let step = moment === 'in transit' ? 0 : 1; ; step++) {
        if (isCold) client = await client.close().then(() => newClient(setting.proxies.urls))
        // A script then needs two requests, between which its clean-up can overtake it.
        for (let server = 0; server < servers; server++) await bed.redis(server, 'SCRIPT', 'FLUSH')
        const context = newCase(client)
        const outcome = await abortAt(step, moment, operation, context, setting)
        if (outcome === undefined) break
        kept.push(outcome) // as an error tracker would, so that no clean-up can rely on the garbage collector
        await table.check(`${operation.title}, step ${step} ${moment}`, () => assertInvariant(operation, context, outcome, setting))
      }
    }
    await table.check(`${operation.title}, after close`, async () => {
      assert.ok(kept.splice(0).length > 1, 'no request was intercepted')
      await client.close()
      await until(() => setting.proxies.sockets.size === 0, HANG)
    })
  }
  table.report(t)
}

// The part of `make test`: one operation of each kind.
const QUICK = ['Client.withLock', 'Client.tryAcquire', 'Election.run', 'Election.watch', 'RunOnce.run', 'ScheduledJob.run', 'RateLimit.acquire']
const isQuick = ({ title }) => QUICK.includes(title)

module.exports = { abortTable, isQuick }
