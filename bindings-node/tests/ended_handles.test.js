'use strict'
// Every use of a handle after its scope fails, or is listed here as harmless.
const assert = require('node:assert/strict')
const test = require('node:test')
const { fencedTransaction } = require('../lib/sql.js')
const { testbed } = require('./helpers.js')
const { Table, database, newCase, newClient, operations } = require('./operations.js')

const of = (owner) => operations.filter((operation) => operation.owner === owner && !operation.isStatic)

// Returns what `scope` has passed to its function, after that has returned or thrown.
async function escaped(scope, throws = false) {
  const own = new Error('of the body')
  let handle
  await scope((given) => {
    handle = given
    if (throws) throw own
  }).catch((error) => assert.equal(error, own))
  return handle
}

async function after(acquired, end) {
  const lease = await acquired
  await end(lease)
  return lease
}

const releasedLeases = {
  release: ({ client, name }) => after(client.acquire(name), (lease) => lease.release()),
  'await using': ({ client, name }) => after(client.acquire(name), (lease) => lease[Symbol.asyncDispose]()),
  export: ({ client, name }) => after(client.acquire(name), (lease) => lease.export()),
  downgrade: ({ client, name }) => after(client.rwLock(name).write.acquire(), (lease) => lease.downgrade()),
  withLock: ({ client, name }) => escaped((body) => client.withLock(name, body)),
  'withLock that threw': ({ client, name }) => escaped((body) => client.withLock(name, body), true),
  withLockAll: ({ client, name }) => escaped((body) => client.withLockAll([name, `${name}/2`], body)),
  permit: ({ client, name }) => escaped((body) => client.semaphore(name, 2).withLock(body)),
  term: ({ client, name }) => escaped((body) => client.election(name).run(body)),
  'run-once job': ({ client, name }) => escaped((body) => client.runOnce(name, { keep: 0 }, body)),
  tick: async ({ client, name }) => (await escaped((body) => client.scheduled(name, { every: 60_000 }).run(body))).lease,
  'nested call': async (context) => {
    const within = (context.outer = await context.client.acquire(context.name))
    return escaped((body) => context.client.withLock(context.name, { within }, body))
  },
}

// The loss has been reported already, by the lease's signal.
const lostLeases = {
  'broken lock': ({ client, name }) => after(client.acquire(name), (lease) => client.breakLock(name).then(() => lease.confirm().catch(() => {}))),
  close: ({ url, name }) => {
    const client = newClient(url)
    return after(client.acquire(name), () => client.close())
  },
}

// These only report the state, so each must return what an ended lease has.
const harmlessOnLease = {
  name: ({ name }) => name,
  names: ({ name }, { names }) => [name, ...names.slice(1)],
  fence: (_, { fence }) => fence,
  held: () => false,
  remaining: () => 0,
  lostReason: ({ lostReason }) => lostReason,
  signal: (_, { signal }) => signal,
  wanted: (_, { wanted }) => wanted,
  toJSON: ({ name, lostReason }, { fence }) => ({ name, fence, held: false, remaining: 0, lostReason }),
}

test('a lease after its end', async (t) => {
  const [url] = (await testbed(t)).urls
  const [client, table] = [newClient(url), new Table()]
  const takers = operations.filter((operation) => operation.takes('within') || operation.parameters.lease)
  for (const [scope, end] of Object.entries({ ...releasedLeases, ...lostLeases })) {
    const context = { ...newCase(client, url), lostReason: { 'broken lock': 'taken', close: 'closed' }[scope] }
    const [lease, isLost] = [await end(context), scope in lostLeases]
    const ended = { code: isLost ? 'QUORLOCK_LOST' : 'QUORLOCK_CLOSED' }
    if (scope === 'export' || scope === 'close') await client.breakLock(context.name)
    const holder = context.outer ?? (await client.acquire(context.name))

    for (const operation of takers) {
      await table.check(`${operation.title} with a lease after ${scope}`, async () => {
        const valid = await operation.validArguments({ ...context, name: operation.parameters.lease ? newCase().name : context.name })
        const given = valid.lease ? { ...valid, lease } : { ...valid, options: { ...valid.options, within: lease, signal: AbortSignal.timeout(60_000) } }
        await assert.rejects(operation.call(await operation.receiver(context), given), ({ code, message }) =>
          code === ended.code || (code === 'QUORLOCK_INVALID' && /^(within|lease) = .*(released|another client|a semaphore permit)/.test(message)),
        )
      })
    }
    for (const operation of of('Lease')) {
      await table.check(`${operation.title} after ${scope}`, async () => {
        const { member } = operation
        const call = operation.call(lease, await operation.validArguments(context))
        if (member in harmlessOnLease) assert.deepEqual(await call, harmlessOnLease[member](context, lease))
        else if (member === 'release' && !isLost) assert.equal(await call, false)
        else await assert.rejects(call, ended)
      })
    }
    await table.check(`the next holder after ${scope}`, async () => {
      await holder.confirm()
      assert.equal(lease.signal.aborted, isLost)
    })
  }
  await client.close()
  table.report(t)
})

test('await using does not reject if its block ends the lease', async (t) => {
  const client = newClient((await testbed(t)).urls)
  for (const end of ['release', 'export']) {
    const lease = await client.acquire(end)
    const dispose = lease[Symbol.asyncDispose]
    await lease[end]()
    await assert.doesNotReject(dispose.call(lease))
  }
  await client.close()
})

test("a transaction's handle after its attempt", async (t) => {
  const bed = await testbed(t)
  const [client, table] = [newClient(bed.urls), new Table()]
  const atomic = client.atomic()
  // The first attempt reads twice and meets a conflict, so the second one runs whether or not it throws.
  const retry = (throws) => (name, use) => {
    let first
    return atomic.transaction([name], async (tx) => {
      if (first) return use(first)
      first = tx
      await Promise.all([tx.get(name), tx.get(`${name}/2`)])
      tx.queue('INCR', name)
      await bed.redis(0, 'SET', name, 0)
      if (throws) throw new Error('sold out')
    })
  }
  const scopes = {
    'a commit': async (name, use) => use(await escaped((body) => atomic.transaction([name], body))),
    'an error': async (name, use) => use(await escaped((body) => atomic.transaction([name], body), true)),
    'a commit, during the next transaction': async (name, use) => {
      const tx = await escaped((body) => atomic.transaction([name], body))
      await atomic.transaction([name], () => use(tx))
    },
    'a conflict, during the retry': retry(false),
    'an error, during the retry': retry(true),
  }
  for (const [scope, run] of Object.entries(scopes)) {
    for (const operation of of('Transaction')) {
      await table.check(`${operation.title} after ${scope}`, async () => {
        const context = newCase(client)
        const valid = await operation.validArguments(context)
        let outcome
        await run(context.name, async (tx) => void (outcome = await operation.call(tx, valid).catch(({ code }) => code)))
        assert.equal(outcome, operation.member === 'attempt' ? 1 : 'QUORLOCK_INVALID')
        assert.equal(Number(await bed.redis(0, 'GET', context.name)), 0)
      })
    }
  }
  await client.close()
  table.report(t)
})

test("a fenced transaction's connection after its function", async (t) => {
  const [url] = (await testbed(t)).urls
  const [client, table] = [newClient(url), new Table()]
  const write = 'INSERT INTO account VALUES (1, 1, 1)'
  const uses = [
    ['exec', (db) => db.exec(write)],
    ['prepare', (db) => db.prepare(write).run()],
    ...of('sql').map((operation) => [
      operation.title,
      async (db) => operation.call(operation.receiver(), { ...(await operation.validArguments(newCase(client, url))), db }),
    ]),
  ]
  for (const throws of [false, true]) {
    for (const [title, use] of uses) {
      await table.check(`${title} after ${throws ? 'a rollback' : 'a commit'}`, async () => {
        const db = await database()
        const connection = await client.withLock('account', (lease) => escaped((body) => fencedTransaction(db, lease, body), throws))
        await assert.rejects(async () => use(connection), { code: 'QUORLOCK_INVALID', message: /has ended/ })
        assert.deepEqual(db.prepare('SELECT * FROM account').all(), [])
      })
    }
  }
  await client.close()
  table.report(t)
})

// These send nothing: they return local state or a handle whose calls fail, or close the client again.
const harmlessAfterClose = new RegExp(
  '\\.name\\b|^RateLimit\\.plus|^Client\\.(runOnce, handle|(semaphore|rwLock|election|scheduled|atomic|rateLimit)$)|' +
    '^Client\\.(stats|rateLimitStats|prometheus|close|asyncDispose)$',
)

test('a client and its handles after close', async (t) => {
  const [url] = (await testbed(t)).urls
  const table = new Table()
  const owners = ['Client', 'Lock', 'Semaphore', 'Election', 'RunOnce', 'ScheduledJob', 'RateLimit', 'Atomic']
  for (const end of ['close', Symbol.asyncDispose]) {
    const [client, cases] = [newClient(url), []]
    for (const operation of owners.flatMap(of)) {
      const context = newCase(client, url)
      const receiver = await operation.receiver(context)
      if (operation.variant === 'batch') await receiver.take() // the client keeps the rest of the batch
      cases.push([operation, receiver, await operation.validArguments(context), context])
    }
    await client[end]()
    for (const [operation, receiver, valid, context] of cases) {
      await table.check(`${operation.title} after ${String(end)}`, async () => {
        const call = operation.call(receiver, valid)
        await (harmlessAfterClose.test(operation.title) ? call : assert.rejects(call, { code: 'QUORLOCK_CLOSED' }))
        assert.equal(context.runs, 0)
      })
    }
  }
  table.report(t)
})
