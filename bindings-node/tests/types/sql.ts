// What users of quorlock/sql write, for the type checker.
import { QuorlockError, type Lease } from 'quorlock'
import { claimFence, fencedTransaction, fencedUpdate, fencedUpsert, type FencedUpdate, type SqlDatabase } from 'quorlock/sql'
import { DatabaseSync } from 'node:sqlite'
import Database from 'better-sqlite3'
import Redis from 'ioredis'
import * as callbacks from 'mysql2'
import * as mysql from 'mysql2/promise'
import { Client, Pool } from 'pg'

export async function pay(pool: Pool, order: number, lease: Lease): Promise<void> {
  try {
    const known: boolean = await fencedUpdate(pool, {
      table: 'orders',
      set: { state: 'paid', paid_at: new Date() },
      where: { id: order, cancelled_at: null },
      fence: lease.fence,
    })
    if (!known) throw new Error(`there is no order ${order}`)
  } catch (error) {
    if (error instanceof QuorlockError && error.code === 'QUORLOCK_STALE') return
    throw error
  }
}

const update: FencedUpdate = { table: 'shop.orders', set: { a: 1 }, where: { id: 1 }, fence: 7n, column: 'token' }

export async function everywhere(): Promise<SqlDatabase[]> {
  const client = new Client()
  const pool = new Pool()
  const promises = mysql.createPool({})
  const plain = callbacks.createPool({})
  const all = [
    client,
    pool,
    await pool.connect(),
    await mysql.createConnection({}),
    promises,
    await promises.getConnection(),
    callbacks.createConnection({}),
    plain,
    new Database(':memory:'),
    new DatabaseSync(':memory:'),
  ]
  for (const db of all) await fencedUpdate(db, update)
  for (const db of all) (await fencedUpsert(db, update)) satisfies true
  plain.getConnection((_error, connection) => void fencedUpdate(connection, update))
  return all
}

export async function wrong(): Promise<void> {
  // @ts-expect-error not a database
  await fencedUpsert(new Redis(), update)
  // @ts-expect-error not a database
  await fencedUpdate(new Redis(), update)
  // @ts-expect-error a URL is no connection
  await fencedUpdate('postgresql://localhost', update)
  // @ts-expect-error where to write
  await fencedUpdate(new Client(), { table: 'orders', set: { a: 1 }, fence: 1 })
  // @ts-expect-error a fence is a number
  await fencedUpdate(new Client(), { ...update, fence: '1' })
}

export async function transactions(lease: Lease): Promise<number | null> {
  await fencedTransaction(mysql.createPool(''), lease, (tx) => tx satisfies mysql.PoolConnection)
  await fencedTransaction(callbacks.createPool(''), lease, (tx) => tx satisfies callbacks.PoolConnection)
  await fencedTransaction(new Client(), lease, (tx) => tx satisfies Client)
  await claimFence({ dialect: 'postgresql', query: (sql) => new Client().query(sql) }, lease, { wait: 1_000 })
  await claimFence({ dialect: 'mysql', parameters: true, query: (sql, values) => mysql.createPool('').execute(sql, values) }, lease)
  // @ts-expect-error only for a transaction that quorlock begins
  await claimFence(new Client(), lease, { releaseAfterClaim: true })
  await fencedTransaction(new Pool(), lease, { releaseAfterClaim: true }, () => {})
  return fencedTransaction(new Pool(), lease, { idleTimeout: 1_000 }, async (tx) => (await tx.query(tx.escapeLiteral(''))).rowCount)
}
