/**
 * Fenced transactions and fenced writes for PostgreSQL, MySQL, MariaDB and SQLite.
 * @module quorlock/sql
 */

import type { Lease } from './index.js'

/** @internal */
type Method = (...args: never[]) => unknown

/**
 * A supported database handle: pg's `Client`, `Pool` or `PoolClient`; a mysql2 connection or pool, with promises or callbacks;
 * better-sqlite3's `Database`; or node:sqlite's `DatabaseSync`.
 */
export type SqlDatabase =
  | { query: Method; getTypeParser: Method }
  | { query: Method; connect: Method; readonly totalCount: number }
  | { query: Method; execute: Method; getConnection: Method }
  | { query: Method; execute: Method; beginTransaction: Method }
  | { prepare: Method; pragma: Method; transaction: Method }
  | { prepare: Method; exec: Method; open: Method }

/** A fenced write. Identifiers are used exactly as written, and may be reserved words. */
export interface FencedUpdate {
  /** The table, or `schema.table`. */
  table: string
  /** The columns to write, and their new values. Values are sent as parameters. */
  set: Readonly<Record<string, unknown>>
  /** The columns to match, and their values. Null means IS NULL. */
  where: Readonly<Record<string, unknown>>
  /** Your lease's fencing token, `lease.fence`. */
  fence: number | bigint
  /** The name of the token's column. Default: `fence`. */
  column?: string | null | undefined
}

/**
 * Updates the matching rows and stores `fence` in them, unless they have a larger fencing token.
 *
 * The table needs a column `fence BIGINT NOT NULL DEFAULT 0`. The statement is `UPDATE table SET …, fence = ? WHERE … AND
 * COALESCE(fence, 0) <= ?`, followed by a read of the rows. An equal token is accepted, and NULL counts as 0. The driver's own
 * errors propagate, and the row may then have been written.
 *
 * This function does not begin or end a transaction. Commit before you release the lock. With better-sqlite3, use BEGIN IMMEDIATE
 * and COMMIT, because `db.transaction()` does not wait for a promise. If `where` can match several rows, use a transaction on one
 * connection, and roll back if the call rejects. For one row, `db` may be a pool.
 *
 * If the row changed after the transaction's first read, the database may report a serialization failure. That is error 40001 in
 * PostgreSQL at REPEATABLE READ or above, and 1020 in MariaDB with `innodb_snapshot_isolation` (the default since 11.6). Roll
 * back and retry the whole transaction. A transaction that begins under the lock gets this only if its lease has expired or
 * someone writes without the lock.
 * @returns True if the row was written, even with unchanged values. False if no row matches.
 * @throws {QuorlockError} QUORLOCK_STALE if a larger token is stored, which is in `currentFence`. If `outcome` is `partly
 * applied`, other matching rows were written.
 * @throws {QuorlockError} QUORLOCK_REFUSED if a trigger or similar prevented the write, or QUORLOCK_INVALID if an argument is
 * invalid.
 */
export function fencedUpdate(db: SqlDatabase, update: FencedUpdate): Promise<boolean>

/**
 * Inserts a row, or updates it unless it has a larger fencing token. It otherwise behaves like {@link fencedUpdate}.
 *
 * `where` must be the primary key or all columns of another unique key, without nulls. Together, `where` and `set` must cover
 * every required column. If the new row collides with another row's unique value, the driver's error propagates and that row is
 * unchanged.
 * @returns Always true.
 * @throws {QuorlockError} QUORLOCK_STALE if a larger token is stored, which is in `currentFence`.
 * @throws {QuorlockError} QUORLOCK_REFUSED if `where` is not unique or a trigger prevented the write, or QUORLOCK_INVALID.
 */
export function fencedUpsert(db: SqlDatabase, upsert: FencedUpdate): Promise<true>

/** The options of {@link fencedTransaction} and {@link claimFence}. */
export interface ClaimOptions {
  /** Timeout in ms for an earlier transaction to end. Default: the connection's lock timeout, or 10 s if PostgreSQL has none. */
  wait?: number | null | undefined
  /** Makes PostgreSQL close the connection if this transaction is idle for this many ms. */
  idleTimeout?: number | null | undefined
}

/** The options of {@link fencedTransaction}. */
export interface FencedTransactionOptions extends ClaimOptions {
  /**
   * Releases the lease before `body` runs, so that a hot lock's handoff overlaps the transaction. Only the fence row then keeps the next
   * holder out, so **every user of the lock must claim**, on the same primary. Work after the commit is unprotected, and `maxHold` no longer
   * applies. Default: false.
   *
   * - **A check between the acquire and the claim is unprotected,** so make it inside `body`.
   * - The lock's `wait` no longer bounds the next caller, who waits in its claim instead. So `wait: 0` lets a double click through.
   * - A retry must acquire the lock again.
   *
   * On SQLite, the lock is kept as without the option, and the client logs that once. So always release the lease as usual. Any lease but
   * that of a lock or multi-lock without nested levels is invalid.
   */
  releaseAfterClaim?: boolean | null | undefined
}

/** The options of {@link pruneFences}. */
export interface PruneOptions {
  /** The time since a row's last claim, in ms. At least 2 days. Default: 7 days. */
  olderThan?: number | null | undefined
}

/** The connection on which a transaction runs: one from the pool, or else the handle itself. */
export type ConnectionOf<Db> = Db extends { readonly totalCount: number; connect(): Promise<infer Client>; connect(callback: never): void }
  ? Client
  : Db extends { getConnection(): Promise<infer Connection> }
    ? Connection
    : Db extends { getConnection(callback: (error: any, connection: infer Connection) => any): void }
      ? Connection
      : Db

/** A transaction of an ORM or query builder, for {@link claimFence}. */
export interface SqlExecutor {
  /** The kind of database. */
  dialect: 'postgresql' | 'mysql' | 'mariadb' | 'sqlite'
  /** Runs a statement in the transaction. It returns or resolves to an array of rows, or to the result of pg, mysql2 or Sequelize. */
  query(sql: string): unknown
}

/** Like {@link SqlExecutor}, for a library that prepares its statements. Their text is then the same for every lease. */
export interface ParameterizedSqlExecutor extends Pick<SqlExecutor, 'dialect'> {
  /** Asks for placeholders instead of complete SQL: `$1` in PostgreSQL, and otherwise `?`. */
  parameters: true
  /** Runs a statement with these values in the transaction. */
  query(sql: string, values: string[]): unknown
}

/**
 * Runs `body` in a transaction that excludes the lock's other holders, even if the lease expires meanwhile.
 *
 * It commits when `body` resolves, and rolls back when it rejects. Do all your reads and writes on the connection that `body` receives,
 * and do not commit or roll back there. `body` runs at most once. Writers that do not use a fenced transaction are not stopped.
 * That connection is a proxy. It refuses BEGIN, COMMIT and ROLLBACK, and any statement after `body` has settled, with QUORLOCK_INVALID.
 *
 * After a COMMIT or ROLLBACK inside `body`, statements that pg has already queued, or that SQLite has already prepared, commit unfenced. A database
 * error that `body` catches fails the transaction if it has aborted it.
 *
 * Any error of the transaction, also yours or the driver's, gets a `transactionOutcome`: `'rolled back'` or `'unknown'`. A later
 * QUORLOCK_LOST of the lease has one too, which may be `'committed'`.
 * @param db A pool, or a connection that is not in a transaction.
 * @param lease The lease of a lock, write lock, multi-lock, election or run-once job.
 * @returns What `body` returned.
 * @throws {QuorlockError} QUORLOCK_STALE if a newer holder has committed a transaction. QUORLOCK_LOST or QUORLOCK_CLOSED if the lease
 * has ended. QUORLOCK_BUSY if an earlier transaction did not end within `wait`. QUORLOCK_REFUSED if the table is missing.
 * @throws {QuorlockError} QUORLOCK_INVALID if the lease is shared or has a TTL above 24 h, `db` is in a transaction, or the
 * transaction has ended inside `body`.
 */
export function fencedTransaction<Db extends SqlDatabase, T>(db: Db, lease: Lease, body: (connection: ConnectionOf<Db>) => T): Promise<Awaited<T>>
/** Like the first form, with options. */
export function fencedTransaction<Db extends SqlDatabase, T>(
  db: Db,
  lease: Lease,
  options: FencedTransactionOptions | undefined,
  body: (connection: ConnectionOf<Db>) => T,
): Promise<Awaited<T>>

/**
 * Fences the rest of a transaction that you or your ORM will commit. Await it before you read, and roll back if it rejects. Rolling back
 * to an earlier savepoint undoes the claim. Every read must then reach the database in that transaction, and not an ORM's identity map.
 * @throws {QuorlockError} QUORLOCK_CONFLICT if the transaction's snapshot is outdated: retry the whole transaction. QUORLOCK_INVALID if no
 * transaction is open. The other errors are those of {@link fencedTransaction}.
 */
export function claimFence(db: ParameterizedSqlExecutor, lease: Lease, options?: ClaimOptions): Promise<void>
/** Like the first form, for a function that gets complete SQL. */
export function claimFence(db: SqlExecutor, lease: Lease, options?: ClaimOptions): Promise<void>
/** Like the first form, on a driver's connection. */
export function claimFence(db: SqlDatabase, lease: Lease, options?: ClaimOptions): Promise<void>

/**
 * Creates the table `quorlock_fences` unless it exists. In an open transaction, such as a migration's, it does not commit.
 * @throws {QuorlockError} QUORLOCK_INVALID if `db` is in a transaction of MySQL, which CREATE TABLE would commit.
 */
export function createFenceTable(db: SqlDatabase): Promise<void>

/**
 * Deletes the rows of locks that have not been claimed recently. It is safe while locks are in use.
 * @returns The number of deleted rows.
 * @throws {QuorlockError} QUORLOCK_INVALID if `db` is in a transaction, or `olderThan` is below 2 days.
 */
export function pruneFences(db: SqlDatabase, options?: PruneOptions): Promise<number>
