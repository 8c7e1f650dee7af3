'use strict'
// The end of a fenced transaction's body. The database confirms that the transaction is the one that has claimed, and the caller learns
// its outcome.
const { QuorlockError, orThrow } = require('./error.js')
const { describeError, native } = require('./sql_adapters.js')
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
    /** The claim sets it. */
    this.savepoint = orThrow(native().outermostSqlBlock(dialect))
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
      const result = hasRun(await runGuarded(db, body, () => new QuorlockError(this.savepoint.ended())), body)
      await db.query(this.savepoint.beforeCommit()).catch((error) => Promise.reject(this.#explain(error) ?? error))
      this.#isCommitting = true
      return result
    } catch (error) {
      // A connection that is broken has not committed either.
      const hasEnded = await db.query(this.savepoint.beforeRollback()).then(() => false, (failure) => this.#explain(failure)?.outcome === 'unknown')
      if (hasEnded) this.#outcome = this.savepoint.outcomeAfterEnd(describeError(error, this.#dialect).code)
      throw error
    }
  }

  /** @type {(error: unknown) => QuorlockError | undefined} */
  #explain(error) {
    const { code, message } = describeError(error, this.#dialect)
    const failure = this.savepoint.failed(code, message)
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
    const value = isCommitError ? this.savepoint.outcomeOfFailedCommit(describeError(error, this.#dialect).code) : this.#outcome
    this.report(value)
    if (typeof error === 'object' && error !== null) Reflect.defineProperty(error, 'transactionOutcome', { value, writable: true, configurable: true })
  }
}

module.exports = { Block }
