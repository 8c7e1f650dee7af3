'use strict'
// Fenced transactions with pg, mysql2 and better-sqlite3.
const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { after, before, test } = require('node:test')
const pg = require('pg')
const { fencedTransaction } = require('../../lib/sql.js')
const { balance, cases, deposit, run, setUp, sqliteCases } = require('../fenced_transaction_cases.js')
const { fails, package_ } = require('../helpers.js')

let launcher
let servers

before(async () => {
  launcher = spawn('python3', [join(package_, '..', 'tests', 'databases.py')], { stdio: ['pipe', 'pipe', 'inherit'] })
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

test('pg: a caught error does not pass for a commit', async (t) => {
  const pool = await pgPool(t)
  const { lease } = await setUp(t, pool)
  await fails(fencedTransaction(pool, lease, (tx) => tx.query('SELECT 1 / 0').catch(() => {})), 'QUORLOCK_REFUSED')
})

for (const driver of ['mysql2', 'mysql2/promise']) {
  cases(`${driver} connection`, closing(() => require(driver).createConnection(servers.mariadb.url)))
  cases(`${driver} pool`, closing(() => require(driver).createPool(servers.mariadb.url)), { pool: true })

  test(`${driver}: nothing runs after a caught deadlock`, async (t) => {
    const pool = await closing(() => require(driver).createPool(servers.mariadb.url))(t)
    const { lease } = await setUp(t, pool)
    const retrying = (tx) => run(tx, "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213").catch(() => deposit(tx))
    await assert.rejects(fencedTransaction(pool, lease, retrying), { errno: 1213 })
    assert.equal(await balance(pool), 0)
  })
}
sqliteCases('better-sqlite3', require('better-sqlite3'))
