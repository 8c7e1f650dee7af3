'use strict'
// The tests of fenced transactions that every driver runs.
const assert = require('node:assert/strict')
const { randomUUID } = require('node:crypto')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { after, test } = require('node:test')
const { claimFence, createFenceTable, fencedTransaction, pruneFences } = require('../lib/sql.js')
const { connect, fails } = require('./helpers.js')

async function run(db, sql) {
  if (db.exec) return sql.startsWith('SELECT') ? db.prepare(sql).all() : db.exec(sql)
  const result = await (db.promise?.() ?? db).query(sql)
  return result.rows ?? result[0]
}

const balance = async (db) => (await run(db, 'SELECT balance FROM account'))[0].balance
const deposit = async (db) => run(db, `UPDATE account SET balance = ${(await balance(db)) + 1}`)

// Creates the tables, and two leases of one lock. The older one does not know that its lock was broken.
async function setUp(t, db) {
  for (const table of ['account', 'quorlock_fences']) await run(db, `DROP TABLE IF EXISTS ${table}`)
  await run(db, 'CREATE TABLE account AS SELECT 0 AS balance')
  await createFenceTable(db)
  const client = connect(t, `memory://${randomUUID()}`, { ttl: 600_000 })
  const old = await client.acquire('account', { renew: false })
  await client.breakLock('account')
  return { client, old, lease: await client.acquire('account') }
}

// `open(t)` returns a connection or a pool whose transactions keep a snapshot.
function cases(name, open, { pool = false, concurrent = pool } = {}) {
  test(`${name}: commits, rolls back, rejects a former holder and prunes`, async (t) => {
    const db = await open(t)
    const { old, lease } = await setUp(t, db)
    await assert.rejects(fencedTransaction(db, lease, (tx) => deposit(tx).then(() => assert.fail('own error'))), /own error/)
    for (const holder of [old, lease, lease]) await fencedTransaction(db, holder, deposit)
    assert.equal((await fails(fencedTransaction(db, old, deposit), 'QUORLOCK_STALE')).currentFence, lease.fence)
    assert.equal(await fencedTransaction(db, lease, balance), 3)
    await fails(claimFence(db, lease), 'QUORLOCK_INVALID')
    assert.equal(await pruneFences(db), 0)
    await run(db, 'UPDATE quorlock_fences SET claimed_at = 1')
    assert.equal(await pruneFences(db), 1)
    await run(db, 'DROP TABLE quorlock_fences')
    assert.match((await fails(fencedTransaction(db, lease, deposit), 'QUORLOCK_REFUSED')).message, /createFenceTable/)
  })

  test(`${name}: the wait for an open transaction is bounded`, async (t) => {
    const [db, other] = [await open(t), await open(t)]
    const { old, lease } = await setUp(t, db)
    await fencedTransaction(db, old, async (tx) => {
      await fails(fencedTransaction(tx, lease, deposit), 'QUORLOCK_INVALID')
      await fails(fencedTransaction(other, lease, { wait: 20 }, deposit), 'QUORLOCK_BUSY')
    })
  })

  test(`${name}: concurrent calls ${concurrent ? 'take turns' : 'are refused'}`, async (t) => {
    const db = await open(t)
    const { lease } = await setUp(t, db)
    const results = await Promise.allSettled(Array.from({ length: 12 }, () => fencedTransaction(db, lease, deposit)))
    assert.deepEqual(results.flatMap(({ reason }) => reason?.code ?? []), concurrent ? [] : Array(11).fill('QUORLOCK_INVALID'))
    assert.equal(await balance(db), concurrent ? 12 : 1)
  })

  test(`${name}: the body can neither end its transaction nor outlive it`, async (t) => {
    const db = await open(t)
    const { old, lease } = await setUp(t, db)
    let sibling
    await assert.rejects(fencedTransaction(db, old, (tx) => Promise.all([(sibling = balance(tx).then(() => deposit(tx))), Promise.reject(new RangeError())])), RangeError)
    await fails(sibling, 'QUORLOCK_INVALID')
    for (const sql of ['BEGIN', ' commit;', 'ROLLBACK']) {
      await fails(fencedTransaction(db, old, (tx) => deposit(tx).then(() => run(tx, sql).catch(() => {}))), 'QUORLOCK_INVALID')
    }
    await fencedTransaction(db, old, async (tx) => {
      await claimFence(tx, lease)
      await run(tx, 'SAVEPOINT mine')
      await deposit(tx)
      await run(tx, 'ROLLBACK TO SAVEPOINT mine')
    })
    assert.equal(await balance(db), 0)
  })

  test(`${name}: the database notices an end that the proxy has missed`, async (t) => {
    const db = await open(t)
    const { lease } = await setUp(t, db)
    const commit = (tx) => deposit(tx).then(() => run(tx, '/* a script */ COMMIT'))
    for (const body of [commit, (tx) => commit(tx).then(() => deposit(tx))]) {
      assert.equal((await fails(fencedTransaction(db, lease, body), 'QUORLOCK_INVALID')).transactionOutcome, 'unknown')
    }
    assert.equal(await balance(db), 2)
    // The connection is in autocommit mode again.
    await deposit(db)
    assert.equal(await balance(await open(t)), 3)
  })

  test(`${name}: errors say what became of the transaction`, async (t) => {
    const db = await open(t)
    const { client, old, lease } = await setUp(t, db)
    await assert.rejects(fencedTransaction(db, lease, () => Promise.reject(new RangeError())), { name: 'RangeError', transactionOutcome: 'rolled back' })
    await fencedTransaction(db, lease, deposit)
    await assert.rejects(fencedTransaction(db, old, deposit), { code: 'QUORLOCK_STALE', transactionOutcome: 'rolled back' })
    const losing = client.withLock('other', (held) => fencedTransaction(db, held, () => client.breakLock('other')))
    await assert.rejects(losing, { code: 'QUORLOCK_LOST', transactionOutcome: 'committed', message: /transaction was committed/ })
  })

  if (pool) return
  test(`${name}: an open transaction is fenced only by claimFence, and only with a current snapshot`, async (t) => {
    const [db, other] = [await open(t), await open(t)]
    const { old, lease } = await setUp(t, db)
    await run(db, 'BEGIN')
    await balance(db)
    await fails(fencedTransaction(db, lease, deposit), 'QUORLOCK_INVALID')
    await (name.startsWith('mysql') ? fails(createFenceTable(db), 'QUORLOCK_INVALID') : createFenceTable(db))
    await fencedTransaction(other, old, deposit)
    await fails(claimFence(db, lease), 'QUORLOCK_CONFLICT')
    await run(db, 'ROLLBACK')
    await run(db, 'BEGIN')
    await claimFence(db, lease)
    await deposit(db)
    await run(db, 'COMMIT')
    assert.equal(await balance(other), 2)
  })
}

function sqliteCases(name, Database) {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-'))
  after(() => rmSync(folder, { recursive: true }))
  const open = (t) => {
    const db = new Database(join(folder, 'bank.db'))
    t.after(() => db.close())
    db.exec('PRAGMA journal_mode = WAL')
    return db
  }
  cases(name, open, { concurrent: true })

  test(`${name}: nothing runs after a caught error that has ended the transaction`, async (t) => {
    const db = open(t)
    const { lease } = await setUp(t, db)
    db.exec('CREATE UNIQUE INDEX balances ON account (balance)')
    const retrying = (tx) => deposit(tx).then(() => run(tx, 'INSERT OR ROLLBACK INTO account VALUES (1)')).catch(() => deposit(tx))
    await fails(fencedTransaction(db, lease, retrying), 'QUORLOCK_INVALID')
    assert.equal(await balance(db), 0)
  })
}

module.exports = { balance, cases, deposit, run, setUp, sqliteCases }
