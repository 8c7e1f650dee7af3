'use strict'
// A fence where the data lives, in SQL: documented in ../sql.d.ts. It needs neither the native half nor a driver, only the
// connection that its caller has.
const { QuorlockError, invalid } = require('./error.js')
const { claimFence, createFenceTable, fencedTransaction, pruneFences } = require('./fenced_transaction.js')
const { check, checkOptions } = require('./options.js')

const can = (value, ...methods) => methods.every((method) => typeof value[method] === 'function')
const promised = (db) => (can(db, 'promise') ? db.promise() : db)

// An unknown name in double quotes may be a text to SQLite, one in backticks never is.
const sqlite = { quote: '`', parameter: () => '?', locking: '' }

// How a driver is told from others, and its dialect. Names are quoted, so that any is allowed. `update` gives how many rows
// were written, `read` the values of the only row.
const drivers = [
  {
    // pg: a client, or a pool
    fits: (db) => can(db, 'query', 'getTypeParser') || (can(db, 'query', 'connect') && typeof db.totalCount === 'number'),
    quote: '"',
    parameter: (number) => `$${number}`,
    locking: '',
    update: async (db, text, values) => (await db.query({ text, values })).rowCount,
    read: async (db, text, values) => (await db.query({ text, values, rowMode: 'array' })).rows[0],
  },
  {
    // mysql2: what has promises wraps what has callbacks, which has `promise`. `query` would make SQL of an object.
    fits: (db) => can(db, 'execute') && can(db.connection ?? db.pool ?? db, 'execute', 'promise'),
    quote: '`',
    parameter: () => '?',
    locking: ' FOR UPDATE', // else a transaction reads what was true at its beginning, and not what the update saw
    countsChanges: true, // with the flag -FOUND_ROWS, a row that has these values already is none that was written
    // What follows a conflict has no condition there, and may hit another row than `where` names: the update comes after it.
    onConflict: (fence) => `ON DUPLICATE KEY UPDATE ${fence} = ${fence}`,
    update: async (db, sql, values) => (await promised(db).execute({ sql }, values))[0].affectedRows,
    read: async (db, sql, values) => (await promised(db).execute({ sql, rowsAsArray: true }, values))[0][0],
  },
  {
    // better-sqlite3
    ...sqlite,
    fits: (db) => can(db, 'prepare', 'pragma', 'transaction'),
    update: async (db, sql, values) => db.prepare(sql).run(values).changes,
    read: async (db, sql, values) => db.prepare(sql).raw().get(values),
  },
  {
    // node:sqlite. Others that have these methods can also `run`.
    ...sqlite,
    fits: (db) => can(db, 'prepare', 'exec', 'open') && !can(db, 'run'),
    update: async (db, sql, values) => db.prepare(sql).run(...values).changes,
    read: async (db, sql, values) => Object.values(db.prepare(sql).get(...values)),
  },
]

const NAME = '[\\p{L}_][\\p{L}\\p{N}_$]*'
const [TABLE, COLUMN] = [`${NAME}(\\.${NAME})?`, NAME].map((pattern) => new RegExp(`^${pattern}$`, 'u'))
const isText = (value, pattern) => typeof value === 'string' && pattern.test(value)
const isRow = (value) => typeof value === 'object' && value !== null && Object.keys(value).length > 0
const isFence = (value) => Number.isSafeInteger(typeof value === 'bigint' ? Number(value) : value) && value >= 1

const types = {
  table: (value) => isText(value, TABLE) || 'must be the name of a table, or schema.table, without quotes',
  set: (value) => isRow(value) || 'must be an object with at least one column',
  where: (value) => isRow(value) || 'must be an object with at least one column',
  fence: (value) => isFence(value) || 'must be a whole number from 1 to 2^53 - 1',
  column: (value) => isText(value, COLUMN) || 'must be the name of a column, without quotes',
}

function checkUpdate(update) {
  const { column = 'fence', ...given } = checkOptions(update, types)
  for (const required of ['table', 'set', 'where', 'fence']) check(required, update?.[required] === null ? null : given[required], types[required])
  for (const row of ['set', 'where']) {
    for (const [name, value] of Object.entries(given[row])) {
      check(row, name, types.column)
      if (value === undefined) throw invalid(`${row}.${name}`, value, 'must be a value, or null')
      // A driver would write it as {}.
      if (typeof value?.then === 'function') throw invalid(`${row}.${name}`, value, 'must not be a promise; await it first')
    }
  }
  // Not by `in`: databases differ in whether case matters.
  const own = Object.keys(given.set).find((name) => name.toLowerCase() === column.toLowerCase())
  if (own !== undefined) throw invalid('set', own, 'is the fence column, which quorlock writes itself')
  return { ...given, fence: Number(given.fence), column }
}

function statements(driver, { table, set, where, column }) {
  const quoted = (name) => name.split('.').map((part) => driver.quote + part + driver.quote).join('.')
  let parameters = 0
  const is = (name) => `${quoted(name)} = ${driver.parameter(++parameters)}`
  const found = (name) => (where[name] === null ? `${quoted(name)} IS NULL` : is(name))
  const row = () => Object.keys(where).map(found).join(' AND ')
  const fence = `COALESCE(${quoted(column)}, 0)` // a row that was there before the column may have none

  const assigned = [...Object.keys(set), column].map(is).join(', ')
  const update = `UPDATE ${quoted(table)} SET ${assigned} WHERE ${row()} AND ${fence} <= ${driver.parameter(++parameters)}`
  parameters = 0
  const read = `SELECT COUNT(*), MIN(${fence}), MAX(${fence}) FROM ${quoted(table)} WHERE ${row()}${driver.locking}`

  parameters = 0
  const written = [...Object.keys(set), column].map(quoted)
  const key = Object.keys(where).map(quoted)
  const values = [...written, ...key].map(() => driver.parameter(++parameters)).join(', ')
  const insert = `INSERT INTO ${quoted(table)} (${[...written, ...key].join(', ')}) VALUES (${values})`
  return { update, read, insert, onConflict: driver.onConflict?.(quoted(column)) ?? overwrite() }

  function overwrite() {
    const stored = `COALESCE(${quoted(table.split('.').at(-1))}.${quoted(column)}, 0)`
    const assigned = written.map((name) => `${name} = excluded.${name}`).join(', ')
    return `ON CONFLICT (${key.join(', ')}) DO UPDATE SET ${assigned} WHERE ${stored} <= excluded.${quoted(column)}`
  }
}

function checkUpsert(update) {
  const { set, where, column } = update
  const written = [...Object.keys(set), column].map((name) => name.toLowerCase())
  for (const [name, value] of Object.entries(where)) {
    if (value === null) throw invalid(`where.${name}`, value, 'must not be null in an upsert key')
    if (written.includes(name.toLowerCase())) throw invalid('where', name, 'is also in set: an upsert must not change its key')
  }
}

const fencedUpdate = (db, update) => write(db, update, false)
const fencedUpsert = (db, update) => write(db, update, true)

async function write(db, given, inserts) {
  const start = performance.now()
  const driver = typeof db === 'object' && db !== null && drivers.find(({ fits }) => fits(db))
  // Its class and not itself: somebody may have given a URL, with a password.
  if (!driver) throw invalid('db', db?.constructor?.name ?? typeof db, 'must be a connection from pg, mysql2, better-sqlite3 or node:sqlite')
  const checked = checkUpdate(given)
  if (inserts) checkUpsert(checked)
  const { table, set, where, fence, column } = checked
  const sql = statements(driver, checked)
  const found = Object.values(where).filter((value) => value !== null)
  const values = [...Object.values(set), fence, ...found]
  const update = () => driver.update(db, sql.update, [...values, fence])
  const insert = (onConflict = '') => driver.update(db, `${sql.insert} ${onConflict}`, values)
  const upsert = async () => {
    const written = await insert(sql.onConflict)
    return driver.onConflict ? update() : written
  }
  // Then `where` may not match the rows that were written.
  const moves = Object.keys(where).some((name) => Object.hasOwn(set, name) || name === column)
  let attempts = 0
  const failure = (kind, message, more) => {
    const about = { code: `QUORLOCK_${kind.toUpperCase()}`, kind, message: `"${table}": ${message}`, lockName: table }
    return new QuorlockError({ ...about, servers: [], attempts, elapsed: performance.now() - start, ...more })
  }

  for (;;) {
    attempts++
    const written = await (inserts ? upsert() : update())
    const [matching, lowest, highest] = (await driver.read(db, sql.read, found)).map(Number)
    if (inserts && matching > 1) {
      const message = `${matching} rows match: where must be a unique key; roll back`
      throw failure('refused', message, { outcome: 'partly applied' })
    }
    // Outside of a transaction a newer holder may have written in between: then all rows were written before.
    if (highest > fence && (written < matching || moves)) {
      const outcome = written > 0 ? 'partly applied' : 'not applied'
      throw failure('stale', `fencing token ${fence} is stale: ${highest} has been seen`, { outcome, currentFence: highest })
    }
    if (written > 0) return true
    if (matching === 0 && !inserts) return false
    // There is a row that takes the fence. Perhaps it has come since the update: it is told apart by another try.
    if (attempts === 1) continue
    // MySQL has found the new row's values in another row. Now it says which.
    if (matching === 0 && driver.onConflict) return (await insert()) > 0
    if (driver.countsChanges && lowest === fence) return true
    throw failure('refused', 'the database did not write the row; check its triggers', { outcome: 'not applied' })
  }
}

module.exports = { claimFence, createFenceTable, fencedTransaction, fencedUpdate, fencedUpsert, pruneFences }
