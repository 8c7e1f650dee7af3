'use strict'
// Fenced transactions with pg, mysql2 and better-sqlite3.
const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { after, before, test } = require('node:test')
const pg = require('pg')
const { claimFence, fencedTransaction } = require('../../lib/sql.js')
const { balance, cases, deposit, run, setUp, sqliteCases } = require('../fenced_transaction_cases.js')
const { fails, package_ } = require('../helpers.js')

let launcher
let servers

before(async () => {
  launcher = spawn('python3', [join(package_, '..', 'tests', 'testbed', 'databases.py')], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [line] = await Promise.race([once(createInterface({ input: launcher.stdout }), 'line'), once(launcher, 'exit')])
  servers = JSON.parse(line)
})

after(async () => {
  launcher.stdin.end()
  await once(launcher, 'exit')
})

const closing = (open) => async (t) => {
  const db = await open()
  t.after(() => (db.promise?.() ?? db).end())
  return db
}
const pgOptions = () => ({ connectionString: servers.postgresql.url, options: '-c default_transaction_isolation=repeatable\\ read' })
const pgPool = closing(() => new pg.Pool(pgOptions()))

cases('pg client', closing(() => new pg.Client(pgOptions()).connect()))
cases('pg pool', pgPool, { pool: true })

test('pg: idleTimeout ends a frozen transaction, and the pool recovers', async (t) => {
  const pool = await pgPool(t)
  const { old, lease } = await setUp(t, pool)
  const frozen = (tx) => deposit(tx).then(() => fencedTransaction(pool, lease, deposit))
  await assert.rejects(fencedTransaction(pool, old, { idleTimeout: 1_000 }, frozen), /connection/i)
  assert.equal(await fencedTransaction(pool, lease, balance), 1)
})

test('pg: claims work in binary mode', async (t) => {
  const { lease } = await setUp(t, await pgPool(t))
  const pool = await closing(() => new pg.Pool({ ...pgOptions(), binary: true }))(t)
  assert.equal(await fencedTransaction(pool, lease, balance), 0)
})

test('pg: a caught error does not pass for a commit', async (t) => {
  const pool = await pgPool(t)
  const { lease } = await setUp(t, pool)
  await fails(fencedTransaction(pool, lease, (tx) => tx.query('SELECT 1 / 0').catch(() => {})), 'QUORLOCK_REFUSED')
})

test('pg: a database error does not hide an earlier commit', async (t) => {
  const pool = await pgPool(t)
  const { lease } = await setUp(t, pool)
  for (const [sql, transactionOutcome, committed] of [['SELECT 1', 'rolled back', 0], ['/* a script */ COMMIT AND CHAIN', 'unknown', 1]]) {
    const body = (tx) => deposit(tx).then(() => tx.query(sql)).then(() => tx.query('SELECT 1 / 0'))
    await assert.rejects(fencedTransaction(pool, lease, body), { code: '22012', transactionOutcome })
    assert.equal(await balance(pool), committed)
  }
})

test('pg: a commit that fails has rolled back only if the database says so', async (t) => {
  const pool = await pgPool(t)
  const { lease } = await setUp(t, pool)
  for (const [action, transactionOutcome] of [["RAISE 'no'", 'rolled back'], ['PERFORM pg_terminate_backend(pg_backend_pid())', 'unknown']]) {
    await pool.query(`DROP FUNCTION IF EXISTS at_commit CASCADE; CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${action}; END $$`)
    await pool.query('CREATE CONSTRAINT TRIGGER at_commit AFTER UPDATE ON account INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION at_commit()')
    await assert.rejects(fencedTransaction(pool, lease, deposit), { transactionOutcome })
  }
})

test('mysql2: claims prepare nothing, and lock only their own rows', async (t) => {
  const open = closing(() => require('mysql2/promise').createConnection(servers.mariadb.url))
  const connections = [await open(t), await open(t)]
  const { client } = await setUp(t, connections[0])
  for (let round = 0; round < 3; round++) {
    for (const [index, db] of connections.entries()) {
      await client.withLock(`orders/${index}`, (lease) => db.beginTransaction().then(() => claimFence(db, lease, { wait: 1_000 })))
    }
    for (const db of connections) await db.commit()
  }
  assert.equal((await run(connections[0], "SHOW SESSION STATUS LIKE 'Com_stmt_prepare'"))[0].Value, '0')
})

for (const [name, typeCast] of Object.entries({
  'that is off': false,
  'for text rows': (field, next) => (field.type === 'LONGLONG' ? BigInt(field.string()) : next()),
  'that wraps values': (_, next) => ({ value: next() }),
})) {
  test(`mysql2: claims ignore a typeCast ${name}`, async (t) => {
    const pool = await closing(() => require('mysql2/promise').createPool({ uri: servers.mariadb.url, typeCast }))(t)
    const { old, lease } = await setUp(t, pool)
    await fencedTransaction(pool, lease, { wait: 1_000 }, (tx) => claimFence(tx, lease))
    assert.equal((await fails(fencedTransaction(pool, old, deposit), 'QUORLOCK_STALE')).currentFence, lease.fence)
  })
}

for (const driver of ['mysql2', 'mysql2/promise']) {
  cases(`${driver} connection`, closing(() => require(driver).createConnection(servers.mariadb.url)))
  cases(`${driver} pool`, closing(() => require(driver).createPool(servers.mariadb.url)), { pool: true })

  // Runs `body` in a transaction that loses a deadlock at `deadlock(tx)`. Nothing may be committed.
  async function withDeadlock(t, body, expected) {
    const pool = await closing(() => require(driver).createPool(servers.mariadb.url))(t)
    const rival = await closing(() => require('mysql2/promise').createConnection(servers.mariadb.url))(t)
    const { lease } = await setUp(t, pool)
    await rival.query('CREATE OR REPLACE TABLE counter (id INT PRIMARY KEY)')
    await rival.query('BEGIN')
    await rival.query('INSERT INTO counter SELECT seq FROM seq_1_to_50') // MySQL rolls back the smaller transaction.
    let waiting
    const transfer = async (tx) => {
      await deposit(tx)
      waiting = rival.query('SELECT * FROM account FOR UPDATE').then(() => rival.query('ROLLBACK'))
      return body(tx, () => run(tx, 'DELETE FROM counter WHERE id = 1'))
    }
    await assert.rejects(fencedTransaction(pool, lease, transfer), expected)
    await waiting
    assert.equal(await balance(pool), 0)
  }

  test(`${driver}: nothing runs after a caught deadlock`, (t) =>
    withDeadlock(t, (tx, deadlock) => deadlock().catch(() => deposit(tx)), { errno: 1213, transactionOutcome: 'rolled back' }))

  test(`${driver}: a statement that is queued behind a deadlock does not commit`, (t) =>
    withDeadlock(t, (tx, deadlock) => Promise.allSettled([deadlock(), run(tx, 'UPDATE account SET balance = 7')]), { code: 'QUORLOCK_INVALID' }))

  test(`${driver}: the transaction continues after a caught error that has not ended it`, async (t) => {
    const pool = await closing(() => require(driver).createPool(servers.mariadb.url))(t)
    const { lease } = await setUp(t, pool)
    await fencedTransaction(pool, lease, async (tx) => {
      await run(tx, 'SAVEPOINT mine')
      await assert.rejects(run(tx, "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205"), { errno: 1205 })
      await run(tx, 'ROLLBACK TO SAVEPOINT mine')
      await deposit(tx)
    })
    assert.equal(await balance(pool), 1)
  })
}
sqliteCases('better-sqlite3', require('better-sqlite3'))
