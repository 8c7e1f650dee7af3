'use strict'
// One interface to the drivers that fenced transactions support. It imports none of them.
const { invalid } = require('./error.js')

/**
 * @typedef {object} Adapter
 * @property {string} dialect
 * @property {any} handle What the caller's function receives.
 * @property {string | undefined} placeholders The marker of a statement's first parameter. Without it, statements are complete SQL.
 * @property {(sql: string, values?: string[]) => Promise<any>} query Resolves to the driver's result.
 * @property {(sql: string) => Promise<number>} count Resolves to the number of affected rows.
 * @property {() => Promise<boolean>} begin Resolves to false, with no effect, if a transaction is already open.
 * @property {() => Promise<unknown>} [reset] Restores the connection's settings after a commit or rollback.
 * @property {() => boolean} [isIdle] Whether the database has reported that no transaction is open.
 * @property {() => Promise<boolean>} [hasStarted] Asks a database that does not report it whether a transaction is open.
 * @property {(broken: boolean) => void} [release] Returns a connection to its pool.
 *
 * @typedef {{ dialect: string, placeholders: string | undefined, connect: () => Promise<Adapter> }} Pool
 */

const ACTIVE_SQL_TRANSACTION = '25001'
const SERVER_STATUS_AUTOCOMMIT = 2
const MAX_WRAPPED_ERRORS = 8

// Loaded on first use, because the other functions of quorlock/sql work without the native library.
const native = () => require('./native.js')

/** @type {(value: any, ...methods: string[]) => boolean} */
const can = (value, ...methods) => methods.every((method) => typeof value?.[method] === 'function')

// Shows only the class, because the value may contain a password.
/** @type {(db: any, reason: string) => Error} */
const invalidDb = (db, reason) => invalid('db', db?.constructor?.name ?? typeof db, reason)

// With parameters, pg's option `binary` applies to the result, and corrupts a BIGINT.
/** @type {(settings: any) => string | undefined} */
const pgPlaceholders = (settings) => (settings?.binary ? undefined : '$1')

/** @type {(client: any) => Adapter} */
const postgresql = (client) => ({
  dialect: 'postgresql',
  handle: client,
  placeholders: pgPlaceholders(client),
  query: (sql, values) => (values?.length ? client.query(sql, values) : client.query(sql)),
  isIdle: () => client.getTransactionStatus?.() === 'I',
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
  placeholders: pgPlaceholders(pool.options),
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

// Only a function overrides the connection's own `typeCast`, which is meant for the program's rows.
/** @type {(field: unknown, next: () => unknown) => unknown} */
const defaultCast = (_, next) => next()

/** @type {(connection: any, handle: any) => Adapter} */
function mysql(connection, handle) {
  let autocommits = false
  // Resolves to undefined in a transaction, and otherwise to the server's status flags.
  async function probe() {
    try {
      return Number((await connection.query(native().MYSQL_TRANSACTION_PROBE))[0].serverStatus)
    } catch (error) {
      if (describeError(error, 'mysql').code === native().MYSQL_TRANSACTION_STARTED) return undefined
      throw error
    }
  }
  return {
    dialect: 'mysql',
    handle,
    placeholders: undefined,
    query: (sql) => connection.query({ sql, nestTables: false, typeCast: defaultCast }),
    count: async (sql) => (await connection.query(sql))[0].affectedRows,
    hasStarted: async () => (await probe()) === undefined,
    async begin() {
      const status = await probe()
      if (status === undefined) return false
      autocommits = (status & SERVER_STATUS_AUTOCOMMIT) !== 0
      await connection.query(autocommits ? native().MYSQL_AUTOCOMMIT_OFF : 'BEGIN')
      return true
    },
    reset: async () => autocommits && connection.query(native().MYSQL_AUTOCOMMIT_ON),
  }
}

/** @type {(pool: any, withCallbacks: boolean) => Pool} */
const mysqlPool = (pool, withCallbacks) => ({
  dialect: 'mysql',
  placeholders: undefined,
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
  placeholders: '?',
  async query(sql, values = []) {
    const statement = db.prepare(sql)
    return statement.reader === false ? statement.run(...values) : statement.all(...values)
  },
  isIdle: () => (db.inTransaction ?? db.isTransaction) === false,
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

/** @type {(value: unknown) => boolean} */
const isObject = (value) => typeof value === 'object' && value !== null

/**
 * Returns the first column of a result, which is an array of rows, pg's `{ rows }`, or the `[rows, metadata]` of mysql2 and Sequelize.
 * @type {(result: any) => number[]}
 */
function firstColumn(result) {
  const isPair = Array.isArray(result) && result.length === 2 && Array.isArray(result[0]) && result[0].every(isObject)
  const rows = isPair ? result[0] : (result?.rows ?? result)
  // Dropping what is not an integer makes the claim fail for missing rows.
  return Array.isArray(rows) ? rows.filter(isObject).map((row) => Number(Object.values(row)[0])).filter(Number.isSafeInteger) : []
}

/**
 * Returns the database's code and message for an error, which an ORM may have wrapped.
 * @type {(error: any, dialect: string) => { code: string, message: string }}
 */
function describeError(error, dialect) {
  for (let depth = 0; depth < MAX_WRAPPED_ERRORS; depth++) {
    // The standard property, and those of Sequelize, TypeORM and Prisma.
    const inner = [error?.cause, error?.original, error?.driverError, error?.meta?.driverAdapterError].find(isObject)
    if (inner === undefined) break
    error = inner
  }
  const code = error?.originalCode ?? (/mysql|mariadb/i.test(dialect) ? error?.errno : (error?.errcode ?? error?.code))
  return { code: String(code), message: String(error?.originalMessage ?? error?.message) }
}

module.exports = { adapt, describeError, firstColumn, invalidDb, native }
