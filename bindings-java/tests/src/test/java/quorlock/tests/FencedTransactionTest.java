package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import quorlock.Client;
import quorlock.ClosedException;
import quorlock.ConflictException;
import quorlock.FencedTransaction;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.ServerRefusedException;
import quorlock.Sql;
import quorlock.StaleFenceException;
import quorlock.Task;
import quorlock.TransactionOutcome;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;

/** Fenced transactions through each JDBC driver. */
@Timeout(300)
@ParameterizedClass
@ValueSource(strings = {"postgresql", "mysql", "mariadb", "sqlite"})
class FencedTransactionTest {
    private static final Map<String, Testbed> SERVERS = new HashMap<>();

    /** The user may not drop a table, so only each server's first test sees one that is missing. */
    private static final Set<String> HAVE_TABLES = new HashSet<>();

    private final String driver;
    private final Client client = Client.builder("memory://" + UUID.randomUUID()).ttl(Duration.ofHours(1)).serverTimeout(Duration.ofMinutes(1)).build();
    private final Lease lease = client.lock("stock").acquire();
    private String url;
    private Connection db;
    private Connection other;

    FencedTransactionTest(String driver) {
        this.driver = driver;
    }

    @BeforeEach
    void connect(@TempDir Path folder) throws SQLException {
        url = driver.equals("sqlite")
                ? "jdbc:sqlite:" + folder.resolve("shop.db") + "?journal_mode=WAL"
                : Jdbc.url(driver, SERVERS.computeIfAbsent(driver, key -> new Testbed(key.replace("mariadb", "mysql"))).ask("servers 1"));
        db = DriverManager.getConnection(url);
        other = DriverManager.getConnection(url);
        if (driver.equals("sqlite") || HAVE_TABLES.add(driver)) {
            String message = assertThrows(ServerRefusedException.class, () -> Sql.fencedTransaction(db, lease).run(it -> {})).getMessage();
            assertTrue(message.contains("createFenceTable"), message);
            execute(db, "CREATE TABLE stock (id INT PRIMARY KEY, n INT)");
        }
        Sql.createFenceTable(db);
        execute(db, "DELETE FROM quorlock_fences");
        execute(db, "DELETE FROM stock");
        execute(db, "INSERT INTO stock VALUES (1, 10)");
    }

    @AfterEach
    void disconnect() throws SQLException {
        db.close();
        other.close();
        client.close();
    }

    @AfterAll
    static void stopServers() {
        SERVERS.values().forEach(Testbed::close);
        SERVERS.clear();
    }

    private static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    private static int stock(Connection connection) throws SQLException {
        try (Statement statement = connection.createStatement(); ResultSet rows = statement.executeQuery("SELECT n FROM stock")) {
            assertTrue(rows.next());
            return rows.getInt(1);
        }
    }

    private static void decrement(Connection connection) throws SQLException {
        execute(connection, "UPDATE stock SET n = " + (stock(connection) - 1));
    }

    /** The former holder does not notice. */
    private Lease successor() {
        client.breakLock("stock");
        return client.lock("stock").acquire();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void itCommitsOrRollsBackAndKeepsTheAutocommitMode(boolean autoCommit) throws SQLException {
        db.setAutoCommit(autoCommit);
        FencedTransaction transaction = Sql.fencedTransaction(db, lease);
        assertEquals(Optional.empty(), transaction.outcome());
        transaction.run(FencedTransactionTest::decrement);
        assertEquals(Optional.of(TransactionOutcome.COMMITTED), transaction.outcome());
        assertThrows(IOException.class, () -> transaction.run(connection -> {
            decrement(connection);
            throw new IOException();
        }));
        assertEquals(Optional.of(TransactionOutcome.ROLLED_BACK), transaction.outcome());
        assertEquals(9, stock(other));
        assertEquals(autoCommit, db.getAutoCommit());
    }

    @Test
    void releaseAfterClaimFreesTheLockWhileTheRowAndADrainWaitForTheCommit() throws Exception {
        try (Lease nested = client.lock("stock").within(lease).acquire()) {
            assertReleaseIsRefused(nested, "nested");
            assertFalse(Sql.canReleaseAfterClaim(db, nested));
        }
        assertEquals(!driver.equals("sqlite"), Sql.canReleaseAfterClaim(db, lease));
        if (driver.equals("sqlite")) {
            assertTheLockIsKept();
            return;
        }
        CompletableFuture<Void> drain = Sql.fencedTransaction(db, lease).releaseAfterClaim(true).call(connection -> {
            assertThrows(ClosedException.class, () -> Sql.fencedTransaction(other, lease).run(it -> {}));
            try (Lease next = client.lock("stock").acquire()) {
                assertThrows(LockBusyException.class, () -> Sql.fencedTransaction(other, next).waitTime(Duration.ofMillis(50)).run(it -> {}));
            }
            CompletableFuture<Void> closing = client.closeAsync(Duration.ofHours(1));
            assertThrows(TimeoutException.class, () -> closing.get(200, TimeUnit.MILLISECONDS));
            decrement(connection);
            return List.of(closing);
        }).get(0);
        drain.get();
        assertFalse(lease.release());
        assertEquals(9, stock(other));
    }

    private void assertTheLockIsKept() throws SQLException {
        Sql.fencedTransaction(db, lease).releaseAfterClaim(true).run(FencedTransactionTest::decrement);
        db.setAutoCommit(false);
        Sql.claimFenceAndRelease(db, lease, null, null);
        decrement(db);
        db.commit();
        Sql.recordOutcome(lease, TransactionOutcome.COMMITTED);
        assertTrue(lease.release());
        assertEquals(8, stock(other));
    }

    private void assertReleaseIsRefused(Lease held, String reason) {
        FencedTransaction transaction = Sql.fencedTransaction(db, held).releaseAfterClaim(true);
        String message = assertThrows(InvalidArgumentException.class, () -> transaction.run(FencedTransactionTest::decrement)).getMessage();
        assertTrue(message.startsWith("releaseAfterClaim = true") && message.contains(reason) && held.held(), message);
    }

    @Test
    void aFormerHolderIsRejectedBeforeItsBodyRuns() throws SQLException {
        Lease next = successor();
        Sql.fencedTransaction(other, next).run(FencedTransactionTest::decrement);
        StaleFenceException stale =
                assertThrows(StaleFenceException.class, () -> Sql.fencedTransaction(db, lease).run(FencedTransactionTest::decrement));
        assertEquals(next.fence(), stale.currentFence());
        assertEquals(9, stock(db));
    }

    @Test
    void theNextHolderWaitsForAnOpenTransactionAndTheLossReportsItsCommit() throws SQLException {
        AtomicReference<Lease> next = new AtomicReference<>();
        Sql.fencedTransaction(db, lease).run(connection -> {
            next.set(successor());
            FencedTransaction early = Sql.fencedTransaction(other, next.get()).waitTime(Duration.ofMillis(100));
            assertEquals(LockBusyException.class, assertThrows(LockBusyException.class, () -> early.run(it -> {})).getClass());
            decrement(connection);
        });
        Sql.fencedTransaction(other, next.get()).run(FencedTransactionTest::decrement);
        assertEquals(8, stock(db));
        assertEquals(Optional.of(TransactionOutcome.COMMITTED), assertThrows(LockLostException.class, lease::close).transactionOutcome());
    }

    @Test
    void aCommitInsideTheBodyIsReportedAndWhatFollowsIsRolledBack() throws SQLException {
        FencedTransaction transaction = Sql.fencedTransaction(db, lease);
        assertThrows(InvalidArgumentException.class, () -> transaction.run(connection -> {
            decrement(connection);
            connection.commit();
            decrement(connection);
        }));
        assertEquals(Optional.of(TransactionOutcome.UNKNOWN), transaction.outcome());
        assertEquals(9, stock(other));
    }

    @Test
    void aCaughtErrorNeverLooksLikeACommit() throws SQLException {
        Task<Connection, SQLException> body = connection -> {
            decrement(connection);
            assertThrows(SQLException.class, () -> execute(connection, "INSERT INTO stock VALUES (1, 0)"));
        };
        if (driver.equals("postgresql")) {
            assertThrows(ServerRefusedException.class, () -> Sql.fencedTransaction(db, lease).run(body));
            assertEquals(10, stock(other));
        } else {
            Sql.fencedTransaction(db, lease).run(body);
            assertEquals(9, stock(other));
        }
    }

    @Test
    void aClaimNeedsAnOpenTransactionWithACurrentSnapshot() throws SQLException {
        assertThrows(InvalidArgumentException.class, () -> Sql.claimFence(db, lease));
        Sql.fencedTransaction(other, lease).run(connection -> {});
        db.setTransactionIsolation(driver.equals("sqlite") ? Connection.TRANSACTION_SERIALIZABLE : Connection.TRANSACTION_REPEATABLE_READ);
        db.setAutoCommit(false);
        assertEquals(10, stock(db));
        Sql.fencedTransaction(other, lease).run(FencedTransactionTest::decrement);
        Lease next = successor();
        assertThrows(ConflictException.class, () -> Sql.claimFence(db, next));
        db.rollback();
        Sql.claimFence(db, next);
        decrement(db);
        db.commit();
        assertEquals(8, stock(other));
    }

    /** Returns {@code db}, which now adds the first word of each statement to {@code sent}. */
    private Connection recording(List<String> sent) {
        return recording(Connection.class, db, sent);
    }

    private static <T> T recording(Class<T> type, T target, List<String> sent) {
        return type.cast(Proxy.newProxyInstance(FencedTransactionTest.class.getClassLoader(), new Class<?>[] {type}, (proxy, method, arguments) -> {
            if (method.getName().matches("prepareStatement|execute.*")) {
                sent.add(((String) arguments[0]).replaceFirst("^\\W*(\\w+).*", "$1"));
            }
            try {
                Object result = method.invoke(target, arguments);
                return method.getName().equals("createStatement") ? recording(Statement.class, (Statement) result, sent) : result;
            } catch (InvocationTargetException failure) {
                throw failure.getCause();
            }
        }));
    }

    @Test
    void aClaimOutsideATransactionNeverReleasesTheLock() throws SQLException {
        if (driver.equals("mysql") || driver.equals("mariadb")) {
            db.setAutoCommit(false);
            execute(db, "SET autocommit = 1");
        }
        assertThrows(InvalidArgumentException.class, () -> Sql.claimFenceAndRelease(db, lease, null, null));
        assertTrue(lease.release());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aBodyNeverRunsInAnAutocommitModeThatTheDriverHasMissed(boolean releaseAfterClaim) throws SQLException {
        boolean misses = driver.equals("mysql");
        try (Connection pooled = DriverManager.getConnection(url + (misses ? "&useLocalSessionState=true" : ""))) {
            pooled.setAutoCommit(false);
            if (misses || driver.equals("mariadb")) {
                execute(pooled, "SET autocommit = 1");
            }
            FencedTransaction transaction = Sql.fencedTransaction(pooled, lease).releaseAfterClaim(releaseAfterClaim);
            Task<Connection, SQLException> body = connection -> {
                decrement(connection);
                assertEquals(10, stock(other), "the write was committed at once");
            };
            if (misses) {
                assertThrows(InvalidArgumentException.class, () -> transaction.run(body));
                assertTrue(lease.held());
            } else {
                transaction.run(body);
            }
            assertEquals(misses ? 10 : 9, stock(other));
        }
    }

    @Test
    void onlyABlockOrAConnectionInAutocommitModeIsProbedForATransaction() throws SQLException {
        // The claim in autocommit mode, the claim alone, the claim with a waitTime, and a whole block.
        List<String> expected = switch (driver) {
            case "postgresql" -> List.of("LOCK", "WITH", "DO WITH", "SAVEPOINT WITH RELEASE");
            case "sqlite" -> List.of("INSERT BEGIN ROLLBACK", "INSERT BEGIN INSERT", "PRAGMA PRAGMA INSERT BEGIN INSERT PRAGMA",
                    "INSERT BEGIN SAVEPOINT INSERT RELEASE");
            default -> List.of("SAVEPOINT RELEASE", "INSERT SELECT SELECT INSERT", "SELECT SET INSERT SELECT SELECT INSERT SET",
                    "SAVEPOINT ROLLBACK INSERT RELEASE");
        };
        List<List<String>> sent = List.of(new ArrayList<>(), new ArrayList<>(), new ArrayList<>(), new ArrayList<>());
        assertThrows(InvalidArgumentException.class, () -> Sql.claimFence(recording(sent.get(0)), lease));
        db.setAutoCommit(false);
        Sql.claimFence(recording(sent.get(1)), lease);
        Sql.claimFence(recording(sent.get(2)), lease, Duration.ofMinutes(1), null);
        db.setAutoCommit(true);
        Sql.fencedTransaction(recording(sent.get(3)), lease).run(connection -> {});
        assertEquals(expected, sent.stream().map(words -> String.join(" ", words)).toList());
    }

    @Test
    void theCallersOpenTransactionIsNeverEnded() throws SQLException {
        db.setAutoCommit(false);
        decrement(db);
        if (driver.equals("sqlite") || driver.equals("postgresql")) {
            Sql.createFenceTable(db);
        } else {
            assertThrows(InvalidArgumentException.class, () -> Sql.createFenceTable(db));
        }
        // SQLite's driver cannot say whether its transaction has begun, so that one is continued.
        if (!driver.equals("sqlite")) {
            assertThrows(InvalidArgumentException.class, () -> Sql.fencedTransaction(db, lease).run(connection -> {}));
        }
        assertEquals(10, stock(other));
        db.commit();
        assertEquals(9, stock(other));
    }

    @Test
    void pruningDeletesOnlyOldRows() throws SQLException {
        Sql.fencedTransaction(db, lease).run(connection -> {});
        assertEquals(0, Sql.pruneFences(db, null));
        execute(db, "UPDATE quorlock_fences SET claimed_at = 1");
        assertThrows(InvalidArgumentException.class, () -> Sql.pruneFences(db, Duration.ofHours(1)));
        assertEquals(1, Sql.pruneFences(db, Duration.ofDays(2)));
    }
}
