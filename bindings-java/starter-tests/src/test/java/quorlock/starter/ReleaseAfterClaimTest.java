package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.DeadlockException;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;
import quorlock.testbed.Await;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;

/** {@code @WithLock(releaseAfterClaim = true)}, with plain JDBC. */
@Timeout(300)
@ExtendWith(OutputCaptureExtension.class)
class ReleaseAfterClaimTest {
    static class Sales {
        @WithLock(name = "'stock'", fenced = true, releaseAfterClaim = true)
        @Transactional
        public void sell(Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'", fenced = true, releaseAfterClaim = true)
        @Transactional(isolation = Isolation.REPEATABLE_READ)
        public void sellAtRepeatableRead(Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'", fenced = true, releaseAfterClaim = true)
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void sellInNew(Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'")
        public void withoutTransaction(Runnable work) {
            work.run();
        }
    }

    static class Unfenced {
        @WithLock(name = "'stock'", releaseAfterClaim = true)
        public void run() {}
    }

    @Test
    void itNeedsAFence() {
        Contexts.assertFails(Contexts.inMemory().withBean(Unfenced.class), "releaseAfterClaim needs fenced = true");
    }

    /** One test for all rules, because each server takes seconds to start. */
    @ParameterizedTest
    @CsvSource({"postgresql, postgresql", "mysql, mariadb"})
    void theHandoffOverlapsTheTransactionWhereThatIsSafe(String server, String driver, CapturedOutput log) {
        try (Testbed database = new Testbed(server)) {
            DataSource dataSource = new DriverManagerDataSource(Jdbc.url(driver, database.ask("servers 1")));
            PlatformTransactionManager manager = new DataSourceTransactionManager(dataSource);
            Contexts.inMemory().withPropertyValues("quorlock.fence.create-table=true")
                    .withUserConfiguration(TransactionTest.TransactionsFirst.class)
                    .withBean("dataSource", DataSource.class, () -> dataSource)
                    .withBean(PlatformTransactionManager.class, () -> manager)
                    .withBean(Sales.class)
                    .run(context -> {
                        Shop shop = new Shop(context.getBean(Sales.class), context.getBean(Client.class), new JdbcTemplate(dataSource), manager);
                        shop.jdbc.execute("CREATE TABLE stock AS SELECT 0 AS sold");
                        shop.theNextHolderWaitsForTheRollback();
                        shop.concurrentBuyersLoseNoUpdate(server.equals("postgresql"));
                        shop.joinedAndNestedCallsKeepTheLock();
                        shop.aCallThatKeepsItsLockIsInterruptedByALoss();
                        shop.aListenerReleasesInATransactionOfItsOwn();
                        shop.aCallInsideAMethodThatHasReleasedIsRefused();
                        shop.aRollbackToASavepointKeepsTheClaim();
                        shop.aDrainWaitsForTheCommit();
                    });
        }
        List<String> expected = new ArrayList<>(List.of("sell: it joins its caller's transaction", "sell: its caller holds the same lock",
                "sellInNew: its caller holds the same lock"));
        if (server.equals("postgresql")) {
            expected.add(0, "sellAtRepeatableRead: that needs READ COMMITTED on PostgreSQL");
        }
        assertEquals(expected, reasons(log));
    }

    @Test
    void anEmbeddedDatabaseKeepsTheLock(CapturedOutput log) {
        DataSource dataSource = new DriverManagerDataSource("jdbc:h2:mem:");
        Contexts.inMemory().withUserConfiguration(TransactionTest.TransactionsFirst.class)
                .withBean("dataSource", DataSource.class, () -> dataSource)
                .withBean(PlatformTransactionManager.class, () -> new DataSourceTransactionManager(dataSource))
                .withBean(Sales.class)
                .run(context -> {
                    Sales sales = context.getBean(Sales.class);
                    sales.sell(() -> sales.sell(() -> assertTrue(CurrentLease.get().held())));
                    assertEquals(0, context.getBean(Client.class).stats().holding());
                });
        assertEquals(List.of("sell: its database is SQLite or H2", "sell: it joins its caller's transaction"), reasons(log));
    }

    private static List<String> reasons(CapturedOutput log) {
        return Pattern.compile("Sales\\.(\\w+) keeps its lock despite releaseAfterClaim = true, because (.*)").matcher(log.getAll()).results()
                .map(line -> line.group(1) + ": " + line.group(2)).toList();
    }

    private record Shop(Sales sales, Client client, JdbcTemplate jdbc, PlatformTransactionManager manager) {
        int sold() {
            return jdbc.queryForObject("SELECT sold FROM stock", Integer.class);
        }

        void sellOne() {
            jdbc.update("UPDATE stock SET sold = ?", sold() + 1);
        }

        void sellHolding() {
            assertTrue(CurrentLease.get().held());
            sellOne();
        }

        void sellReleased() {
            assertFalse(CurrentLease.get().held());
            sellOne();
        }

        void assertSoldAndReset(int expected) {
            assertEquals(expected, sold());
            jdbc.update("UPDATE stock SET sold = 0");
        }

        void theNextHolderWaitsForTheRollback() {
            AtomicReference<CompletableFuture<Void>> next = new AtomicReference<>();
            assertThrows(ArithmeticException.class, () -> sales.sell(() -> {
                assertFalse(CurrentLease.get().held());
                sellOne();
                next.set(SharedShopTest.onAnotherThread(() -> sales.sell(this::sellOne)));
                Await.until("the next holder has the lock", () -> client.stats().holding() == 1);
                throw new ArithmeticException();
            }));
            next.get().join();
            assertSoldAndReset(1);
        }

        void concurrentBuyersLoseNoUpdate(boolean isPostgreSql) {
            Runnable sell = isPostgreSql ? this::sellHolding : this::sellReleased;
            for (Runnable buy : List.<Runnable>of(() -> sales.sell(this::sellReleased), () -> sales.sellAtRepeatableRead(sell))) {
                List<CompletableFuture<Void>> buyers = IntStream.range(0, 20).mapToObj(i -> SharedShopTest.onAnotherThread(buy)).toList();
                buyers.forEach(CompletableFuture::join);
                assertSoldAndReset(20);
            }
        }

        void joinedAndNestedCallsKeepTheLock() {
            TransactionTemplate caller = new TransactionTemplate(manager);
            caller.executeWithoutResult(status -> {
                sales.sell(this::sellHolding);
                sales.sell(this::sellHolding);
                assertTrue(client.inspect("stock").held());
                status.setRollbackOnly();
            });
            assertSoldAndReset(0);
            sales.withoutTransaction(() -> sales.sell(this::sellHolding));
            client.lock("stock").reentrant(true).run(lease -> sales.sell(this::sellHolding));
            caller.executeWithoutResult(status -> {
                // The caller's transaction keeps this lock, although the call has ended.
                sales.withoutTransaction(() -> {});
                sales.sellInNew(this::sellHolding);
            });
            assertFalse(client.inspect("stock").held());
            sales.sell(this::sellReleased);
            assertSoldAndReset(4);
        }

        void aCallThatKeepsItsLockIsInterruptedByALoss() {
            new TransactionTemplate(manager).executeWithoutResult(status -> sales.sell(() -> {
                sellHolding();
                client.breakLock("stock");
                assertThrows(InterruptedException.class, () -> {
                    CurrentLease.get().confirmAsync().exceptionally(lost -> null).join();
                    new CountDownLatch(1).await();
                });
            }));
            assertSoldAndReset(1);
        }

        void aListenerReleasesInATransactionOfItsOwn() {
            sales.sell(() -> TransactionTest.listen(() -> sales.sellInNew(this::sellReleased)));
            new TransactionTemplate(manager).executeWithoutResult(status -> TransactionTest.listen(() -> {
                sales.sell(this::sellReleased);
                sales.sell(this::sellReleased);
            }));
            assertSoldAndReset(3);
        }

        void aCallInsideAMethodThatHasReleasedIsRefused() {
            assertThrows(DeadlockException.class, () -> sales.sell(() -> sales.withoutTransaction(this::sellOne)));
            assertThrows(DeadlockException.class, () -> sales.sell(() -> sales.sell(this::sellOne)));
            TransactionSynchronization callback = new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    sales.sellInNew(Shop.this::sellOne);
                }
            };
            Runnable register = () -> TransactionSynchronizationManager.registerSynchronization(callback);
            Contexts.assertContains(assertThrows(DeadlockException.class, () -> sales.sell(register)).getMessage(), "commit callbacks");
            assertSoldAndReset(0);
        }

        void aRollbackToASavepointKeepsTheClaim() {
            TransactionTemplate nested = new TransactionTemplate(manager);
            nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
            sales.sell(() -> {
                nested.executeWithoutResult(status -> status.setRollbackOnly());
                sellOne();
            });
            assertSoldAndReset(1);
        }

        void aDrainWaitsForTheCommit() {
            AtomicReference<CompletableFuture<Void>> drain = new AtomicReference<>();
            sales.sell(() -> {
                drain.set(SharedShopTest.onAnotherThread(() -> client.close(Duration.ofHours(1))));
                Await.until("the drain has begun", client::closed);
                assertThrows(TimeoutException.class, () -> drain.get().get(200, TimeUnit.MILLISECONDS));
                sellOne();
            });
            drain.get().join();
            assertSoldAndReset(1);
        }
    }
}
