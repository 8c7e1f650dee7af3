'use strict'
// Keeps the body of a fenced transaction inside that transaction. The drivers would autocommit any statement that follows its end.
const { invalidDb } = require('./sql_adapters.js')

const SQL_METHODS = new Set(['query', 'execute', 'exec', 'prepare'])
const TRANSACTION_METHODS = new Set(['beginTransaction', 'commit', 'rollback'])
const TRANSACTION_SQL = /^\s*(begin(?!\s+not\s+atomic)|start\s+transaction|commit|end|abort|rollback(?!(\s+work|\s+transaction)?\s+to\b))\b/i

const ENDED = 'belongs to a fenced transaction that has ended: await every statement inside its function'
const CANNOT_END = 'is in a fenced transaction, whose function must not begin, commit or roll back: use a savepoint, or throw to roll back'

const connections = new WeakMap()

/**
 * Returns the connection behind the proxy of a running body, for quorlock's own statements. Other values are returned unchanged.
 * @type {(db: any) => any}
 */
const unguarded = (db) => connections.get(db) ?? db

/**
 * Calls `body` with a proxy of the connection, which refuses statements that would end the transaction or run after its end.
 * `endedEarly` returns the error for a transaction that has ended for an unknown reason.
 * @type {<T>(db: import('./sql_adapters.js').Adapter, body: (connection: any) => T, endedEarly: () => Error) => Promise<T>}
 */
async function runGuarded({ dialect, handle, hasStarted, isIdle }, body, endedEarly) {
  /** @type {unknown} Why the transaction must not continue, even if `body` catches the error. */
  let failure
  let ended = false

  /**
   * Asks whether a statement's error has ended the transaction. Without an answer, the check before the commit decides.
   * @type {(error: unknown) => Promise<void>}
   */
  const observe = async (error) => {
    if (!ended && (await hasStarted?.().catch(() => true)) === false) failure ??= error
  }

  /** @type {(method: string, ...args: any[]) => unknown} */
  const send = (method, ...args) => {
    const sql = args[0]?.text ?? args[0]?.sql ?? args[0]
    if (ended) failure = invalidDb(handle, ENDED)
    else if (isIdle?.()) failure ??= endedEarly()
    if (TRANSACTION_METHODS.has(method) || (typeof sql === 'string' && TRANSACTION_SQL.test(sql))) failure ??= invalidDb(handle, CANNOT_END)
    const callback = typeof args.at(-1) === 'function' ? args.pop() : undefined
    if (failure) {
      if (dialect === 'sqlite') throw failure
      return callback ? process.nextTick(callback, failure) : Promise.reject(failure)
    }
    if (callback) {
      args.push((/** @type {unknown} */ error, /** @type {unknown[]} */ ...results) =>
        error && hasStarted ? void observe(error).then(() => process.nextTick(callback, error, ...results)) : callback(error, ...results),
      )
    }
    const result = handle[method](...args)
    return result instanceof Promise ? result.catch((error) => observe(error).then(() => Promise.reject(error))) : result
  }

  const proxy = new Proxy(handle, {
    get(_, key) {
      const value = handle[key]
      // mysql2's promise() must wrap the proxy. Other methods may be native, and need the real connection.
      if (typeof value !== 'function' || key === 'constructor' || key === 'promise') return value
      return typeof key === 'string' && (SQL_METHODS.has(key) || TRANSACTION_METHODS.has(key)) ? send.bind(null, key) : value.bind(handle)
    },
  })
  connections.set(proxy, handle)
  try {
    const result = await body(proxy)
    if (failure) throw failure
    return result
  } finally {
    ended = true
    connections.delete(proxy)
  }
}

module.exports = { runGuarded, unguarded }
