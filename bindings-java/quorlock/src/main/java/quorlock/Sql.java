package quorlock;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Locale;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;

/**
 * Fenced transactions for JDBC, which make a lock on any backend safe for data in PostgreSQL, MySQL, MariaDB or SQLite.
 *
 * <pre>{@code
 * client.lock("orders/42").run(lease -> Sql.fencedTransaction(dataSource, lease).run(connection -> {
 *     // reads and writes, on any tables
 * }));
 * }</pre>
 *
 * <p>A transaction starts with a <i>claim</i>. It raises the lock's row in the table {@code quorlock_fences} to the lease's fencing token,
 * and fails if the row has a larger one. The database keeps that row locked until the commit. Transactions under one lock therefore run
 * one at a time and in token order, in every language.
 */
public final class Sql {
    private Sql() {}

    /**
     * Returns a fenced transaction that borrows a connection each time it runs.
     *
     * <p>In PostgreSQL the work runs in a subtransaction, so {@code pg_export_snapshot()} fails there.
     */
    public static FencedTransaction fencedTransaction(DataSource dataSource, Lease lease) {
        return new FencedTransaction(Database.of(dataSource), Errors.notNull("lease", lease));
    }

    /** Returns a fenced transaction on a connection that is not in a transaction. It stays open, and keeps its autocommit mode. */
    public static FencedTransaction fencedTransaction(Connection connection, Lease lease) {
        return new FencedTransaction(Database.of(connection), Errors.notNull("lease", lease));
    }

    /**
     * Fences the transaction that is open on {@code connection}. Call it before you read, and roll back if it fails.
     *
     * <p>Change the autocommit mode only with {@code setAutoCommit}: Connector/J misses a {@code SET autocommit = 1}, and the claim then
     * fences nothing.
     *
     * @throws StaleFenceException if a newer holder has committed
     * @throws LockLostException if the lease was lost
     * @throws ConflictException if the transaction's snapshot is outdated, or there was a deadlock. Retry the whole transaction.
     * @throws LockBusyException if an earlier holder's transaction did not end in time
     * @throws ServerRefusedException if the table does not exist
     * @throws InvalidArgumentException if no transaction is open, or the lease is a read lock or a semaphore permit
     * @throws SQLException for any other error of the database
     */
    public static void claimFence(Connection connection, Lease lease) throws SQLException {
        claimFence(connection, lease, null, null);
    }

    /** Like {@link #claimFence(Connection, Lease)}, with a {@link FencedTransaction#waitTime} and {@link FencedTransaction#idleTimeout}. */
    public static void claimFence(Connection connection, Lease lease, @Nullable Duration waitTime, @Nullable Duration idleTimeout)
            throws SQLException {
        Database database = new Database(Errors.notNull("connection", connection), false);
        Claim.inOpenTransaction(database, Errors.notNull("lease", lease), waitTime, idleTimeout, false).run();
    }

    /**
     * Like {@link #claimFence(Connection, Lease, Duration, Duration)}, with {@link FencedTransaction#releaseAfterClaim}. It is for a
     * framework that has just begun the transaction. No savepoint may precede the claim, because a rollback to it would unlock the row.
     * Call {@link #recordOutcome} when the transaction has ended: a drain waits until then. Then close the lease, which SQLite has kept.
     */
    public static void claimFenceAndRelease(Connection connection, Lease lease, @Nullable Duration waitTime, @Nullable Duration idleTimeout)
            throws SQLException {
        Database database = new Database(Errors.notNull("connection", connection), false);
        boolean releases = Claim.checkRelease(database, Errors.notNull("lease", lease));
        lease.openTransaction = Claim.inOpenTransaction(database, lease, waitTime, idleTimeout, releases).run(releases);
    }

    /**
     * Returns whether {@link #claimFenceAndRelease} would release the lease, instead of keeping or refusing it. This sends no statement.
     *
     * @throws LockLostException if the lease was lost
     */
    public static boolean canReleaseAfterClaim(Connection connection, Lease lease) throws SQLException {
        Database database = new Database(Errors.notNull("connection", connection), false);
        Errors.notNull("lease", lease);
        try {
            return Claim.checkRelease(database, lease);
        } catch (InvalidArgumentException refused) {
            return false;
        }
    }

    /** Records what became of a transaction under {@code lease} that you have ended yourself, for the lease's later errors. */
    public static void recordOutcome(Lease lease, TransactionOutcome outcome) {
        record(lease, outcome);
        Handle transaction = lease.openTransaction;
        if (transaction != null) {
            transaction.free();
        }
    }

    static void record(Lease lease, TransactionOutcome outcome) {
        String name = Errors.notNull("outcome", outcome).name().toLowerCase(Locale.ROOT).replace('_', ' ');
        Native.call("sql.recordOutcome", Errors.notNull("lease", lease).handle, name);
        lease.mustOutlastCommit = false;
    }

    /** Creates the table {@code quorlock_fences} unless it exists. Several processes may do so concurrently. */
    public static void createFenceTable(DataSource dataSource) throws SQLException {
        Database.of(dataSource).use(Sql::createFenceTable);
    }

    /**
     * Like {@link #createFenceTable(DataSource)}. In PostgreSQL and SQLite it joins an open transaction, such as a migration's.
     *
     * @throws InvalidArgumentException if a transaction is open in MySQL, which would commit it
     */
    public static void createFenceTable(Connection connection) throws SQLException {
        Database.of(connection).use(Sql::createFenceTable);
    }

    private static long createFenceTable(Database database) throws SQLException {
        String statement = Native.call("sql.createTable", database.dialect).string();
        if (!database.isMySql() && database.mayHaveCallersWork()) {
            return database.update(statement);
        }
        database.refuseOpenTransaction();
        return database.updateAndCommit(statement);
    }

    /**
     * Deletes the rows that have not been claimed for {@code olderThan}, and returns their number. This is safe while locks are in use.
     *
     * @param olderThan at least 2 days, or null for 7 days
     */
    public static long pruneFences(DataSource dataSource, @Nullable Duration olderThan) throws SQLException {
        return Database.of(dataSource).use(database -> pruneFences(database, olderThan));
    }

    /** Like {@link #pruneFences(DataSource, Duration)}, on a connection that is not in a transaction. */
    public static long pruneFences(Connection connection, @Nullable Duration olderThan) throws SQLException {
        return Database.of(connection).use(database -> pruneFences(database, olderThan));
    }

    private static long pruneFences(Database database, @Nullable Duration olderThan) throws SQLException {
        String statement = Native.call("sql.prune", database.dialect, olderThan).string();
        database.refuseOpenTransaction();
        long total = 0;
        for (long deleted = database.updateAndCommit(statement); deleted > 0; deleted = database.updateAndCommit(statement)) {
            total += deleted;
        }
        return total;
    }
}
