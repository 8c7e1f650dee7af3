'use strict'
// One interface to the drivers that fenced transactions support. It imports none of them.
const { invalid } = require('./error.js')

/**
 * @typedef {object} Adapter
 * @property {string} dialect
 * @property {any} handle What the caller's function receives.
 * @property {(sql: string) => Promise<any>} query Resolves to the driver's result.
 * @property {(sql: string) => Promise<number>} count Resolves to the number of affected rows.
 * @property {() => Promise<boolean>} begin Resolves to false, with no effect, if a transaction is already open.
 * @property {(broken: boolean) => void} [release] Returns a connection to its pool.
 *
 * @typedef {{ dialect: string, connect: () => Promise<Adapter> }} Pool
 */

const ACTIVE_SQL_TRANSACTION = '25001'
const ER_CANT_CHANGE_TX_CHARACTERISTICS = '1568'

/** @type {(value: any, ...methods: string[]) => boolean} */
const can = (value, ...methods) => methods.every((method) => typeof value?.[method] === 'function')

// Shows only the class, because the value may contain a password.
/** @type {(db: any, reason: string) => Error} */
const invalidDb = (db, reason) => invalid('db', db?.constructor?.name ?? typeof db, reason)

/** @type {(client: any) => Adapter} */
const postgresql = (client) => ({
  dialect: 'postgresql',
  handle: client,
  query: (sql) => client.query(sql),
  count: async (sql) => (await client.query(sql)).rowCount,
  async begin() {
    let nested = ['T', 'E'].includes(client.getTransactionStatus?.())
    // The server's warning also covers older versions of pg, and a BEGIN that is still queued.
    const onNotice = (/** @type {{ code: string }} */ notice) => (nested ||= notice.code === ACTIVE_SQL_TRANSACTION)
    client.on('notice', onNotice)
    try {
      if (!nested) await client.query('BEGIN')
    } finally {
      client.off('notice', onNotice)
    }
    return !nested
  },
})

/** @type {(pool: any) => Pool} */
const postgresqlPool = (pool) => ({
  dialect: 'postgresql',
  async connect() {
    const client = await pool.connect()
    // Without a listener, a connection that the server closes would crash the process. The next query reports it instead.
    const ignore = () => {}
    client.on('error', ignore)
    /** @param {boolean} broken */
    const release = (broken) => {
      client.release(broken)
      client.off('error', ignore)
    }
    return { ...postgresql(client), release }
  },
})

/** @type {(connection: any, handle: any) => Adapter} */
const mysql = (connection, handle) => ({
  dialect: 'mysql',
  handle,
  query: (sql) => connection.query({ sql, nestTables: false }),
  count: async (sql) => (await connection.query(sql))[0].affectedRows,
  async begin() {
    // BEGIN would silently commit an open transaction, and this statement fails in one.
    try {
      await connection.query('SET TRANSACTION READ WRITE')
    } catch (error) {
      if (describeError(error, 'mysql').code === ER_CANT_CHANGE_TX_CHARACTERISTICS) return false
      throw error
    }
    await connection.query('BEGIN')
    return true
  },
})

/** @type {(pool: any, withCallbacks: boolean) => Pool} */
const mysqlPool = (pool, withCallbacks) => ({
  dialect: 'mysql',
  async connect() {
    const connection = await pool.getConnection()
    const release = (/** @type {boolean} */ broken) => (broken ? connection.destroy() : connection.release())
    return { ...mysql(connection, withCallbacks ? connection.connection : connection), release }
  },
})

/** @type {(db: any) => Adapter} */
const sqlite = (db) => ({
  dialect: 'sqlite',
  handle: db,
  async query(sql) {
    const statement = db.prepare(sql)
    return statement.reader === false ? statement.run() : statement.all()
  },
  count: async (sql) => Number(db.prepare(sql).run().changes),
  async begin() {
    if (db.inTransaction ?? db.isTransaction) return false
    db.exec('BEGIN')
    return true
  },
})

/** @type {(db: any) => Adapter | Pool} */
function adapt(db) {
  if (can(db, 'query', 'getTypeParser')) return postgresql(db)
  if (can(db, 'query', 'connect') && typeof db.totalCount === 'number') return postgresqlPool(db)
  if (can(db, 'execute') && can(db.connection ?? db.pool ?? db, 'execute', 'promise')) {
    const promised = can(db, 'promise') ? db.promise() : db
    return can(db, 'getConnection') ? mysqlPool(promised, promised !== db) : mysql(promised, db)
  }
  if (can(db, 'prepare', 'pragma', 'transaction') || (can(db, 'prepare', 'exec', 'open') && !can(db, 'run'))) return sqlite(db)
  throw invalidDb(db, 'must come from pg, mysql2, better-sqlite3 or node:sqlite; with an ORM, use claimFence({ dialect, query }, lease)')
}

/**
 * Returns the first column of a result, which is an array of rows, pg's `{ rows }` or mysql2's `[rows, fields]`.
 * @type {(result: any) => number[]}
 */
function firstColumn(result) {
  const hasFields = Array.isArray(result) && result.length === 2 && (result[1] === undefined || typeof result[1]?.[0] === 'object')
  const rows = hasFields ? result[0] : (result?.rows ?? result)
  // Dropping what is not an integer makes the claim fail for missing rows.
  return Array.isArray(rows) ? rows.map((row) => Number(Object.values(row)[0])).filter(Number.isSafeInteger) : []
}

/**
 * Returns the database's code and message for an error, which an ORM may have wrapped.
 * @type {(error: any, dialect: string) => { code: string, message: string }}
 */
function describeError(error, dialect) {
  if (error?.cause) return describeError(error.cause, dialect)
  const code = /mysql|mariadb/i.test(dialect) ? error?.errno : (error?.errcode ?? error?.code)
  return { code: String(code), message: String(error?.message) }
}

module.exports = { adapt, describeError, firstColumn, invalidDb }
