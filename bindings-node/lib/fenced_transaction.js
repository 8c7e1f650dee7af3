'use strict'
// Fenced transactions, documented in ../sql.d.ts. The core supplies the statements and interprets their results; this file runs them.
const { setImmediate } = require('node:timers/promises')
const { QuorlockError, invalidSecret, orThrow } = require('./error.js')
const { check, checkOptions, is } = require('./options.js')
const { adapt, describeError, firstColumn, invalidDb } = require('./sql_adapters.js')
const { runGuarded, unguarded } = require('./sql_guard.js')
const { hasRun } = require('./unfinished.js')

/**
 * @typedef {import('./sql_adapters.js').Adapter} Adapter
 * @typedef {import('./sql_adapters.js').Pool} Pool
 */

const IN_TRANSACTION = 'is already in a transaction: use a connection of its own, or claimFence() to fence that transaction'

// Loaded on first use, because the other functions of quorlock/sql work without the native library.
const native = () => require('./native.js')

// The connections with a transaction of ours. A driver reports one only after BEGIN has returned, too late for a concurrent caller.
const inUse = new WeakSet()

/**
 * Validates the arguments, and returns a function that runs the claim once.
 * @type {(dialect: string, lease: unknown, options: unknown, firstStatement: boolean) => (db: Pick<Adapter, 'query'>) => Promise<void>}
 */
function prepareClaim(dialect, lease, options, firstStatement) {
  const { Lease, nativeOf } = require('./lease.js')
  if (!(lease instanceof Lease)) throw invalidSecret('lease', lease, 'must be a lease')
  const { wait, idleTimeout } = checkOptions(options, { wait: is.number, idleTimeout: is.number })
  const claim = orThrow(native().sqlClaim(nativeOf(lease), dialect, firstStatement, wait, idleTimeout))
  return async (db) => {
    let unexpected
    for (let sql = claim.statement(); sql; sql = claim.statement()) {
      try {
        claim.succeeded(firstColumn(await db.query(sql)))
      } catch (error) {
        const { code, message } = describeError(error, dialect)
        if (!claim.failed(code, message)) unexpected ??= error
      }
    }
    if (unexpected) throw unexpected
    orThrow(claim.finish(nativeOf(lease)))
  }
}

/**
 * Runs `work` in a new transaction, on one connection.
 * @type {<T>(source: Adapter | Pool, work: (db: Adapter) => Promise<T>) => Promise<T>}
 */
async function transaction(source, work) {
  const db = 'connect' in source ? await source.connect() : source
  // Programs share one SQLite connection. A transaction that waits for no I/O ends within this turn of the event loop.
  if (db.dialect === 'sqlite' && inUse.has(db.handle)) await setImmediate()
  if (inUse.has(db.handle)) throw invalidDb(db.handle, IN_TRANSACTION)
  inUse.add(db.handle)
  let ended = false
  try {
    if (!(await db.begin())) throw invalidDb(db.handle, IN_TRANSACTION)
    try {
      const result = await work(db)
      if ((await db.query('COMMIT')).command === 'ROLLBACK') throw rolledBack()
      ended = true
      return result
    } catch (error) {
      ended = await db.query('ROLLBACK').then(() => true, () => false)
      throw error
    }
  } finally {
    inUse.delete(db.handle)
    db.release?.(!ended)
  }
}

function rolledBack() {
  const message = 'cannot commit: PostgreSQL rolled the transaction back, because one of its statements had failed'
  return new QuorlockError({ code: 'QUORLOCK_REFUSED', kind: 'refused', message, outcome: 'not applied', servers: [], attempts: 1, elapsed: 0 })
}

/** @type {(db: unknown, lease: unknown, options: any, body?: any) => Promise<unknown>} */
async function fencedTransaction(db, lease, options, body) {
  if (body === undefined) [options, body] = [undefined, options]
  check('body', body, is.body)
  const source = adapt(unguarded(db))
  for (let attempts = 1; ; attempts++) {
    const claim = prepareClaim(source.dialect, lease, options, true)
    let claimed = false
    try {
      return await transaction(source, async (connection) => {
        await claim(connection)
        claimed = true
        return hasRun(await runGuarded(connection, body), body)
      })
    } catch (error) {
      const conflict = error instanceof QuorlockError && error.code === 'QUORLOCK_CONFLICT'
      if (claimed || !conflict || attempts >= native().MAX_CLAIM_ATTEMPTS) throw error
    }
  }
}

/** @type {(db: any, lease: unknown, options?: unknown) => Promise<void>} */
async function claimFence(db, lease, options) {
  const connection = typeof db?.dialect === 'string' && typeof db.query === 'function' ? db : adapt(unguarded(db))
  if ('connect' in connection) throw invalidDb(db, "is a pool: pass the transaction's own connection")
  await prepareClaim(connection.dialect, lease, options, false)(connection)
}

/** @type {(db: unknown) => Promise<void>} */
async function createFenceTable(db) {
  const source = adapt(db)
  const sql = orThrow(native().createTableStatement(source.dialect))
  await transaction(source, (connection) => connection.query(sql))
}

/** @type {(db: unknown, options?: unknown) => Promise<number>} */
async function pruneFences(db, options) {
  const source = adapt(db)
  const sql = orThrow(native().pruneStatement(source.dialect, checkOptions(options, { olderThan: is.number }).olderThan))
  for (let total = 0; ; ) {
    const deleted = await transaction(source, (connection) => connection.count(sql))
    if (deleted === 0) return total
    total += deleted
  }
}

module.exports = { claimFence, createFenceTable, fencedTransaction, pruneFences }
