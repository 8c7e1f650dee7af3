package quorlock;

import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** One run of the claim that fences a transaction. The core supplies the statements and interprets their results. */
final class Claim {
    private final Database database;
    private final Lease lease;
    private final Handle claim;

    private Claim(Database database, Lease lease, @Nullable Object... options) {
        this.database = database;
        this.lease = lease;
        claim = new Handle(Native.call("claim.create", lease.handle, database.dialect, options).id(), null);
    }

    static Claim inOpenTransaction(Database database, Lease lease, @Nullable Duration waitTime, @Nullable Duration idleTimeout, boolean releases)
            throws SQLException {
        // Connector/J misses a SET autocommit = 1. After an early release, that would leave neither the lock nor the row.
        boolean autocommitOff = !(releases && database.isMySql()) && !database.connection.getAutoCommit();
        return new Claim(database, lease, waitTime, idleTimeout, false, autocommitOff, false);
    }

    /** Prepares a claim that also sets the savepoint of a {@link SqlBlock}. Turn autocommit off before you run it. */
    static Claim forBlock(Database database, Lease lease, @Nullable Duration waitTime, @Nullable Duration idleTimeout) throws SQLException {
        // The database must confirm that: Connector/J skips setAutoCommit(false) if it has missed a SET autocommit = 1.
        return new Claim(database, lease, waitTime, idleTimeout, !database.isAlwaysInTransaction(), false, true);
    }

    /** Returns whether to release the lease after a claim in this database. It fails for a lease that must never be released early. */
    static boolean checkRelease(Database database, Lease lease) {
        return Native.call("claim.checkRelease", lease.handle, database.dialect).bool();
    }

    /** Returns only if the transaction is fenced. */
    void run() throws SQLException {
        run(false);
    }

    /** If it also {@code releases} the lease, it returns a handle to free at the end of the transaction, for which a drain waits. */
    @Nullable Handle run(boolean releases) throws SQLException {
        try {
            SQLException unexpected = null;
            while (true) {
                Fields next = Native.call("claim.statement", claim).fields();
                Optional<String> statement = next.optional(Fields::string);
                if (statement.isEmpty()) {
                    break;
                }
                try {
                    Native.call("claim.succeeded", claim, database.query(statement.get(), next.list(Fields::string)));
                } catch (SQLException error) {
                    if (!Native.call("claim.failed", claim, database.code(error), Database.message(error)).bool() && unexpected == null) {
                        unexpected = error;
                    }
                }
            }
            if (unexpected != null) {
                throw unexpected;
            }
            Fields result = Native.call(releases ? "claim.finishAndRelease" : "claim.finish", claim, lease.handle);
            lease.mustOutlastCommit = false;
            return releases ? new Handle(result.id(), null) : null;
        } finally {
            claim.free();
        }
    }
}
