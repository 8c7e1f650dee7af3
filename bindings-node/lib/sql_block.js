'use strict'
// The end of a fenced transaction's body. The database confirms that the transaction is the one that has claimed, and the caller learns
// its outcome.
const { QuorlockError, orThrow } = require('./error.js')
const { describeError, firstColumn, native } = require('./sql_adapters.js')
const { runGuarded } = require('./sql_guard.js')
const { hasRun } = require('./unfinished.js')

/** @typedef {import('./sql_adapters.js').Adapter} Adapter */

const IN_FAILED_SQL_TRANSACTION = '25P02'

class Block {
  #dialect
  #lease
  /** The outcome if the transaction fails before its commit is sent. */
  #outcome = 'rolled back'
  #isCommitting = false

  /**
   * @param {string} dialect
   * @param {import('./lease.js').Lease} lease
   */
  constructor(dialect, lease) {
    this.#dialect = dialect
    this.#lease = lease
    /** The claim replaces them with ones that are bound to its transaction. */
    this.checks = orThrow(native().outermostSqlBlock(dialect))
  }

  /** Returns the error for a transaction that PostgreSQL has aborted. */
  static aborted() {
    return new QuorlockError(native().outermostSqlBlock('postgresql').failed(IN_FAILED_SQL_TRANSACTION, ''))
  }

  /**
   * Runs `body` after the claim. It resolves only if the transaction may commit.
   * @type {(db: Adapter, body: (connection: any) => unknown) => Promise<unknown>}
   */
  async run(db, body) {
    try {
      const result = hasRun(await runGuarded(db, body, () => new QuorlockError(this.checks.ended())))
      const isSame = await this.#confirms(db, [this.checks.beforeCommit()]).catch((error) => Promise.reject(this.#explain(error) ?? error))
      if (!isSame) throw new QuorlockError(this.checks.ended())
      this.#isCommitting = true
      return result
    } catch (error) {
      if (await this.#hasEnded(db)) this.#outcome = this.checks.outcomeAfterEnd(describeError(error, this.#dialect).code)
      throw error
    }
  }

  /** @type {(db: Adapter, statements: string[]) => Promise<boolean>} */
  async #confirms(db, statements) {
    let result
    for (const sql of statements) result = await db.query(sql)
    return this.checks.confirms(firstColumn(result))
  }

  /** @type {(db: Adapter) => Promise<boolean>} */
  async #hasEnded(db) {
    try {
      return !(await this.#confirms(db, [this.checks.beforeRollback()]).catch((failure) => {
        const fallback = this.checks.rollbackFallback(describeError(failure, this.#dialect).code)
        return fallback.length > 0 ? this.#confirms(db, fallback) : Promise.reject(failure)
      }))
    } catch (failure) {
      // A connection that is broken has not committed either.
      return this.#explain(failure)?.outcome === 'unknown'
    }
  }

  /** @type {(error: unknown) => QuorlockError | undefined} */
  #explain(error) {
    const { code, message } = describeError(error, this.#dialect)
    const failure = this.checks.failed(code, message)
    return failure ? new QuorlockError(failure) : undefined
  }

  /**
   * Puts the outcome on the later errors of the lease.
   * @param {string} outcome
   */
  report(outcome) {
    orThrow(native().recordTransactionOutcome(require('./lease.js').nativeOf(this.#lease), outcome))
  }

  /**
   * Like `report`, and also puts the outcome on the error with which the transaction has failed.
   * @param {unknown} error
   */
  reportFailure(error) {
    const isCommitError = this.#isCommitting && !(error instanceof QuorlockError)
    const value = isCommitError ? this.checks.outcomeOfFailedCommit(describeError(error, this.#dialect).code) : this.#outcome
    this.report(value)
    require('./lease.js').noteError(this.#lease, error)
    if (typeof error === 'object' && error !== null) Reflect.defineProperty(error, 'transactionOutcome', { value, writable: true, configurable: true })
  }
}

module.exports = { Block }
