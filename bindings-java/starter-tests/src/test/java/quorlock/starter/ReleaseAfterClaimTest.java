package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.DeadlockException;
import quorlock.InvalidArgumentException;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;
import quorlock.testbed.Await;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;

/** {@code @WithLock(releaseAfterClaim = true)}, with plain JDBC. */
@Timeout(300)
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
    void theHandoffOverlapsTheTransactionWhereThatIsSafe(String server, String driver) {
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
                        shop.joinedAndNestedCallsAreRefused();
                        shop.aRollbackToASavepointKeepsTheClaim();
                        shop.aDrainWaitsForTheCommit();
                    });
        }
    }

    private record Shop(Sales sales, Client client, JdbcTemplate jdbc, PlatformTransactionManager manager) {
        int sold() {
            return jdbc.queryForObject("SELECT sold FROM stock", Integer.class);
        }

        void sellOne() {
            jdbc.update("UPDATE stock SET sold = ?", sold() + 1);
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
            if (isPostgreSql) {
                assertRefused("READ COMMITTED", () -> sales.sellAtRepeatableRead(this::sellOne));
            }
            Runnable buy = isPostgreSql ? () -> sales.sell(this::sellOne) : () -> sales.sellAtRepeatableRead(this::sellOne);
            List<CompletableFuture<Void>> buyers = IntStream.range(0, 20).mapToObj(i -> SharedShopTest.onAnotherThread(buy)).toList();
            buyers.forEach(CompletableFuture::join);
            assertSoldAndReset(20);
        }

        void joinedAndNestedCallsAreRefused() {
            assertRefused("joins", () -> new TransactionTemplate(manager).executeWithoutResult(status -> sales.sell(this::sellOne)));
            assertThrows(InvalidArgumentException.class, () -> sales.withoutTransaction(() -> sales.sell(this::sellOne)));
            assertThrows(DeadlockException.class, () -> sales.sell(() -> sales.withoutTransaction(this::sellOne)));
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

        static void assertRefused(String reason, Runnable call) {
            Contexts.assertContains(assertThrows(IllegalTransactionStateException.class, call::run).getMessage(), reason);
        }
    }
}
