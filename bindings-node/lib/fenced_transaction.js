'use strict'
// Fenced transactions, documented in ../sql.d.ts. The core supplies the statements and interprets their results; this file runs them.
const { setImmediate } = require('node:timers/promises')
const { QuorlockError, invalidSecret, orThrow } = require('./error.js')
const { check, checkOptions, is } = require('./options.js')
const { adapt, describeError, firstColumn, invalidDb, native } = require('./sql_adapters.js')
const { Block } = require('./sql_block.js')
const { unguarded } = require('./sql_guard.js')

/**
 * @typedef {import('./sql_adapters.js').Adapter} Adapter
 * @typedef {import('./sql_adapters.js').Pool} Pool
 * @typedef {{ end: () => void }} Open
 * @typedef {{ dialect: string, placeholders?: string | undefined }} Syntax
 */

const IN_TRANSACTION = 'is already in a transaction: use a connection of its own, or claimFence() to fence that transaction'

// The connections with a transaction of ours. A driver reports one only after BEGIN has returned, too late for a concurrent caller.
const inUse = new WeakSet()

/**
 * Validates the arguments, and returns a function that runs the claim once. With a `block`, the claim is its transaction's first statement.
 * If that function has released the lease, it resolves to the transaction, which must be ended.
 * @type {(syntax: Syntax, lease: unknown, options: unknown, block?: Block) => (db: Pick<Adapter, 'query'>) => Promise<Open | undefined>}
 */
function prepareClaim({ dialect, placeholders }, lease, options, block) {
  const { isLease, nativeOf } = require('./lease.js')
  if (!isLease(lease)) throw invalidSecret('lease', lease, 'must be a lease')
  const types = { wait: is.number, idleTimeout: is.number, ...(block && { releaseAfterClaim: is.boolean }) }
  const { wait, idleTimeout, releaseAfterClaim } = checkOptions(options, types)
  const releases = releaseAfterClaim && orThrow(native().checkReleaseAfterClaim(nativeOf(lease), dialect))
  const claim = orThrow(native().sqlClaim(nativeOf(lease), dialect, block !== undefined, wait, idleTimeout, placeholders, block?.checks))
  return async (db) => {
    let unexpected
    for (let sql = claim.statement(); sql; sql = claim.statement()) {
      try {
        claim.succeeded(firstColumn(await db.query(sql, claim.parameters())))
      } catch (error) {
        const { code, message } = describeError(error, dialect)
        if (!claim.failed(code, message)) unexpected ??= error
      }
    }
    if (unexpected) throw unexpected
    const open = orThrow(releases ? claim.finishAndRelease(nativeOf(lease)) : claim.finish(nativeOf(lease)))
    if (block) block.checks = claim.block()
    return open
  }
}

/**
 * Runs `work` in a new transaction, on one connection. If `mayJoin`, it also runs in one that the caller has begun, and does not commit.
 * @type {<T>(source: Adapter | Pool, work: (db: Adapter) => Promise<T>, mayJoin?: boolean) => Promise<T>}
 */
async function transaction(source, work, mayJoin = false) {
  const db = 'connect' in source ? await source.connect() : source
  // Programs share one SQLite connection. A transaction that waits for no I/O ends within this turn of the event loop.
  if (db.dialect === 'sqlite' && inUse.has(db.handle)) await setImmediate()
  if (inUse.has(db.handle)) throw invalidDb(db.handle, IN_TRANSACTION)
  inUse.add(db.handle)
  let ended = false
  try {
    if (!(await db.begin())) {
      if (mayJoin && db === source) return await work(db)
      throw invalidDb(db.handle, IN_TRANSACTION)
    }
    try {
      const result = await work(db)
      // Other code that shares the connection may have aborted the transaction, and PostgreSQL then answers COMMIT like this.
      if ((await db.query('COMMIT')).command === 'ROLLBACK') throw Block.aborted()
      ended = true
      return result
    } catch (error) {
      ended = await succeeds(db.query('ROLLBACK'))
      throw error
    }
  } finally {
    if (ended && db.reset) ended = await succeeds(db.reset())
    inUse.delete(db.handle)
    db.release?.(!ended)
  }
}

/** @type {(work: Promise<unknown>) => Promise<boolean>} */
const succeeds = (work) => work.then(() => true, () => false)

/** @type {(db: unknown, lease: any, options: any, body?: any) => Promise<unknown>} */
async function fencedTransaction(db, lease, options, body) {
  if (body === undefined) [options, body] = [undefined, options]
  check('body', body, is.body)
  const source = adapt(unguarded(db))
  for (let attempts = 1; ; attempts++) {
    const block = new Block(source.dialect, lease)
    const claim = prepareClaim(source, lease, options, block)
    let claimed = false
    /** @type {Open | undefined} */
    let open
    block.report('unknown')
    try {
      const result = await transaction(source, async (connection) => {
        open = await claim(connection)
        claimed = true
        return block.run(connection, body)
      })
      block.report('committed')
      return result
    } catch (error) {
      block.reportFailure(error)
      const conflict = error instanceof QuorlockError && error.code === 'QUORLOCK_CONFLICT'
      if (claimed || !conflict || attempts >= native().MAX_CLAIM_ATTEMPTS) throw error
    } finally {
      open?.end()
    }
  }
}

/**
 * Adapts a caller's function. It gets complete SQL, unless it asks for parameters.
 * @type {(executor: any) => Syntax & Pick<Adapter, 'query'>}
 */
function adaptExecutor(executor) {
  const { dialect, parameters } = executor
  if (!check('parameters', parameters ?? false, is.boolean)) return { dialect, query: (sql) => executor.query(sql) }
  return { dialect, placeholders: /postgres/i.test(dialect) ? '$1' : '?', query: (sql, values) => executor.query(sql, values) }
}

/** @type {(db: any, lease: unknown, options?: unknown) => Promise<void>} */
async function claimFence(db, lease, options) {
  const connection = typeof db?.dialect === 'string' && typeof db.query === 'function' ? adaptExecutor(db) : adapt(unguarded(db))
  if ('connect' in connection) throw invalidDb(db, "is a pool: pass the transaction's own connection")
  try {
    await prepareClaim(connection, lease, options)(connection)
  } catch (error) {
    require('./lease.js').noteError(lease, error)
    throw error
  }
}

/** @type {(db: unknown) => Promise<void>} */
async function createFenceTable(db) {
  const source = adapt(db)
  const sql = orThrow(native().createTableStatement(source.dialect))
  // MySQL's CREATE TABLE would commit the caller's transaction.
  await transaction(source, (connection) => connection.query(sql), source.dialect !== 'mysql')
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
