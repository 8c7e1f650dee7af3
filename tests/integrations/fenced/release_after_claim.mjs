// The Node.js cases of test_release_after_claim.py.
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { DatabaseSync } from 'node:sqlite'
import { Client } from 'quorlock'
import { claimFence, createFenceTable, fencedTransaction } from 'quorlock/sql'

const url = process.argv[2]
const pool = url.startsWith('mysql') ? (await import('mysql2/promise')).createPool(url) : new (await import('pg')).Pool({ connectionString: url })
const client = new Client(process.env.QUORLOCK_URL, { ttl: 600_000, serverTimeout: 10_000 })
const early = (lease, body) => fencedTransaction(pool, lease, { releaseAfterClaim: true }, body)
const deposit = (tx) => tx.query('UPDATE account SET balance = balance + 1')
const invalid = (message) => ({ code: 'QUORLOCK_INVALID', message })

await client.withLock('account', async (lease) => {
  const sqlite = new DatabaseSync(':memory:')
  await createFenceTable(sqlite)
  assert.equal(await fencedTransaction(sqlite, lease, { releaseAfterClaim: true }, () => lease.held), true)
  await assert.rejects(fencedTransaction(pool, lease, { releaseAfterClaim: 1 }, assert.fail), invalid(/^releaseAfterClaim = 1/))
  await assert.rejects(claimFence({ dialect: 'mysql', query: assert.fail }, lease, { releaseAfterClaim: true }), invalid(/^releaseAfterClaim/))
  await client.withLock('account', { within: lease }, (inner) => assert.rejects(early(inner, assert.fail), invalid(/^releaseAfterClaim = true: .*nested/)))
  assert.ok(lease.held)
})

await client.withLock('account', async (lease) => {
  const { signal } = lease
  await early(lease, async (tx) => {
    await assert.rejects(client.acquire('account', { within: lease }), invalid(/already released/))
    await assert.rejects(fencedTransaction(pool, lease, assert.fail), { code: 'QUORLOCK_CLOSED' })
    await (await client.acquire('account')).release()
    await deposit(tx)
  })
  assert.deepEqual([lease.held, lease.lostReason, signal.aborted], [false, undefined, false])
})

const failing = (tx) => deposit(tx).then(() => Promise.reject(new RangeError()))
await assert.rejects(client.withLock('account', (lease) => early(lease, failing)), { name: 'RangeError', transactionOutcome: 'rolled back' })

const events = []
let closing
await client.withLock('account', (lease) =>
  early(lease, async (tx) => {
    await (await client.acquire('account')).release()
    closing = setImmediate().then(() => client.close({ drain: 600_000 })).then(() => events.push('closed'))
    await tx.query(url.startsWith('mysql') ? 'SELECT sleep(0.3)' : 'SELECT pg_sleep(0.3)')
    await deposit(tx)
    events.push('written')
  }),
)
await closing
assert.deepEqual(events, ['written', 'closed'])
await pool.end()
