package quorlock;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;

/** Runs the core's statements on a JDBC connection, and hides the differences between drivers. */
final class Database {
    private static final Pattern SQLITE_CODE = Pattern.compile("SQLITE_[A-Z_]+");
    private static final String ACTIVE_SQL_TRANSACTION = "25001";

    final Connection connection;
    final String dialect;
    private final boolean isBorrowed;

    /** Where a connection comes from: a pool, or the caller. */
    record Source(@Nullable DataSource pool, @Nullable Connection connection) {
        <T extends @Nullable Object, E extends Exception> T use(Work<T, E> work) throws SQLException, E {
            if (pool == null) {
                return work.run(new Database(Objects.requireNonNull(connection), false));
            }
            try (Connection borrowed = pool.getConnection()) {
                return work.run(new Database(borrowed, true));
            }
        }
    }

    interface Work<T extends @Nullable Object, E extends Exception> {
        T run(Database database) throws SQLException, E;
    }

    static Source of(DataSource dataSource) {
        return new Source(Errors.notNull("dataSource", dataSource), null);
    }

    static Source of(Connection connection) {
        return new Source(null, Errors.notNull("connection", connection));
    }

    Database(Connection connection, boolean isBorrowed) throws SQLException {
        this.connection = connection;
        this.isBorrowed = isBorrowed;
        dialect = connection.getMetaData().getDatabaseProductName().toLowerCase(Locale.ROOT).replace("mariadb", "mysql");
    }

    boolean isMySql() {
        return dialect.equals("mysql");
    }

    /** SQLite's driver is always in a transaction while autocommit is off, so there the caller may have read or written already. */
    boolean isAlwaysInTransaction() throws SQLException {
        return dialect.equals("sqlite") && !connection.getAutoCommit();
    }

    /** Returns whether a commit might also commit the caller's own statements. */
    boolean mayHaveCallersWork() throws SQLException {
        return (!isBorrowed && isAlwaysInTransaction()) || isInTransaction();
    }

    void refuseOpenTransaction() throws SQLException {
        if (isInTransaction()) {
            // The connection's own string may contain a password.
            throw Errors.invalid("connection", connection.getClass().getName(),
                    "is already in a transaction: use a connection of its own, or Sql.claimFence to fence that transaction");
        }
    }

    /** JDBC has no method for this, so it tries something that is an error in a transaction. */
    private boolean isInTransaction() throws SQLException {
        if (connection.getAutoCommit()) {
            return false;
        }
        SqlBlock block = SqlBlock.of(dialect);
        try {
            if (isMySql()) {
                update(block.mySqlProbe());
            } else {
                connection.setReadOnly(connection.isReadOnly());
            }
            return false;
        } catch (SQLException error) {
            if (code(error).equals(isMySql() ? block.mySqlProbeError() : ACTIVE_SQL_TRANSACTION)) {
                return true;
            }
            throw error;
        }
    }

    /** Runs a statement, and returns the first column of its rows. MySQL cannot prepare a savepoint, so only parameters cause that. */
    List<Long> query(String sql, List<String> parameters) throws SQLException {
        if (parameters.isEmpty()) {
            try (Statement statement = connection.createStatement()) {
                return statement.execute(sql) ? firstColumn(statement) : List.of();
            }
        }
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            for (int i = 0; i < parameters.size(); i++) {
                statement.setString(i + 1, parameters.get(i));
            }
            return statement.execute() ? firstColumn(statement) : List.of();
        }
    }

    private static List<Long> firstColumn(Statement statement) throws SQLException {
        List<Long> values = new ArrayList<>();
        try (ResultSet rows = statement.getResultSet()) {
            while (rows.next()) {
                values.add(rows.getLong(1));
            }
        }
        return values;
    }

    long update(String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            return statement.executeUpdate(sql);
        }
    }

    long updateAndCommit(String sql) throws SQLException {
        if (connection.getAutoCommit()) {
            return update(sql);
        }
        try {
            long count = update(sql);
            connection.commit();
            return count;
        } catch (SQLException error) {
            rollBackAfter(error);
            throw error;
        }
    }

    /** Returns whether the rollback has succeeded. Otherwise {@code error} carries its failure. */
    boolean rollBackAfter(Throwable error) {
        try {
            connection.rollback();
            return true;
        } catch (SQLException failure) {
            error.addSuppressed(failure);
            return false;
        }
    }

    /** Returns PostgreSQL's SQLSTATE, MySQL's error number or SQLite's extended result code, from the driver's error behind this one. */
    String code(Throwable error) {
        return Scope.causes(error).filter(SQLException.class::isInstance).findFirst().map(it -> driverCode((SQLException) it)).orElse("");
    }

    private String driverCode(SQLException error) {
        if (dialect.equals("postgresql")) {
            return Objects.toString(error.getSQLState(), "");
        }
        // SQLite's driver names the extended code only in its message.
        Matcher name = SQLITE_CODE.matcher(message(error));
        return !isMySql() && name.find() ? name.group() : Integer.toString(error.getErrorCode());
    }

    static String message(Throwable error) {
        return Objects.toString(error.getMessage(), "");
    }
}
