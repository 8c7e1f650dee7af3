package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.persistence.EntityManager;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.Ordered;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.ConflictException;
import quorlock.LockLostException;
import quorlock.StaleFenceException;
import quorlock.locks.QuorlockReentrantLock;
import quorlock.spring.boot.CurrentLease;
import quorlock.testbed.Await;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;
import shop.Bin;
import shop.Item;
import shop.Items;
import shop.Shop;
import shop.Stock;
import shop.Work;

/** Two instances of an application with JPA and JdbcTemplate share one Redis server and one database, at its default isolation level. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@ExtendWith(OutputCaptureExtension.class)
abstract class TransactionTest {
    private final Testbed redis = new Testbed();
    private final Testbed database;
    private final String jdbcUrl;
    private final Instance first;
    private final Instance second;
    private final Work work;
    private final Items items;
    private final JdbcTemplate jdbc;
    private final TransactionTemplate caller;

    TransactionTest(String server, String driver) {
        database = new Testbed(server);
        jdbcUrl = Jdbc.url(driver, database.ask("servers 1"));
        String[] properties = {"quorlock.url=" + redis.ask("server"), "quorlock.ttl=10m", "quorlock.fence.create-table=true",
            "shop.wait=3m", "spring.datasource.url=" + jdbcUrl, "spring.jpa.hibernate.ddl-auto=update", "spring.jpa.open-in-view=true",
            "quorlock.server-timeout=1m", "spring.datasource.hikari.connection-timeout=180000",
            // The testbed has changed MySQL's default.
            "spring.datasource.hikari.transaction-isolation=TRANSACTION_" + (server.equals("postgresql") ? "READ_COMMITTED" : "REPEATABLE_READ")};
        first = Instance.start(Shop.class, properties);
        second = Instance.start(Shop.class, properties);
        work = first.bean(Work.class);
        items = first.bean(Items.class);
        jdbc = first.bean(JdbcTemplate.class);
        caller = first.bean(TransactionTemplate.class);
    }

    @Nested
    class Transparency extends TransparencyTest {
        Transparency() {
            super(first);
        }
    }

    @Nested
    class Libraries extends LibraryTest {
        Libraries() {
            super(first);
        }
    }

    @Nested
    class GetOrRun extends GetOrRunTest {
        GetOrRun() {
            super(first);
        }
    }

    @Nested
    class EarlierReads extends EarlierReadsTest {
        EarlierReads() {
            super(first);
        }
    }

    @Nested
    class DetachedArguments extends DetachedArgumentTest {
        DetachedArguments() {
            super(first);
        }
    }

    @BeforeEach
    void fillStock() {
        jdbc.update("DELETE FROM bin");
        jdbc.update("DELETE FROM item_tags");
        jdbc.update("DELETE FROM item");
        jdbc.update("INSERT INTO item (id, quantity) VALUES (1, 100), (2, 100)");
    }

    @AfterEach
    void nothingStaysLocked() {
        assertEquals(0, first.bean(Client.class).stats().holding());
    }

    @AfterAll
    void stop() {
        first.close();
        second.close();
        database.close();
        redis.close();
    }

    private int quantity() {
        return jdbc.queryForObject("SELECT quantity FROM item WHERE id = 1", Integer.class);
    }

    private void decrement() {
        jdbc.update("UPDATE item SET quantity = ? WHERE id = 1", quantity() - 1);
    }

    private Item item(long id) {
        return items.findById(id).orElseThrow();
    }

    private CompletableFuture<Void> buyOnSecond() {
        return CompletableFuture.runAsync(() -> second.bean(Stock.class).decrease(1, 1), task -> new Thread(task).start());
    }

    private void loseLease() {
        redis.ask("flush 0");
        assertThrows(Exception.class, CurrentLease.get().confirmAsync()::join);
    }

    private TransactionTemplate readCommitted() {
        TransactionTemplate template = new TransactionTemplate(caller.getTransactionManager());
        template.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
        return template;
    }

    private static void assertRefused(String reason, Runnable call) {
        Contexts.assertContains(assertThrows(IllegalTransactionStateException.class, call::run).getMessage(), reason);
    }

    @ParameterizedTest
    @ValueSource(strings = {"/buy", "/buy-unfenced", "/buy-through-facade"})
    void requestsThatLoadTheEntityBeforeTheLockLoseNoUpdate(String path) {
        List<CompletableFuture<HttpResponse<String>>> responses =
                IntStream.range(0, 60).mapToObj(i -> (i % 2 == 0 ? first : second).send("POST", path)).toList();
        responses.forEach(response -> assertEquals(200, response.join().statusCode()));
        assertEquals(40, quantity());
    }

    @Test
    void anUnfencedMethodKeepsItsLockUntilTheCommit() {
        ExecutorService threads = Executors.newFixedThreadPool(8);
        IntStream.range(0, 40).mapToObj(i -> CompletableFuture.runAsync(() -> work.unfenced(this::decrement), threads)).toList()
                .forEach(CompletableFuture::join);
        threads.shutdown();
        assertEquals(60, quantity());
    }

    @Test
    void aHolderWhoseLockRedisHasLostCommitsFirstAndSucceeds() {
        AtomicReference<CompletableFuture<Void>> next = new AtomicReference<>();
        work.fenced(() -> {
            Item item = item(1);
            loseLease();
            next.set(buyOnSecond());
            Await.until("the other instance has the lock", () -> redis.isHeld("stock/1"));
            item.quantity--;
        });
        next.get().join();
        assertEquals(98, quantity());
    }

    @Test
    void aFormerHoldersNextClaimIsStale() {
        QuorlockReentrantLock outer = new QuorlockReentrantLock(first.bean(Client.class), "stock/1");
        outer.lock();
        redis.ask("flush 0");
        buyOnSecond().join();
        assertThrows(StaleFenceException.class, () -> work.fenced(this::decrement));
        assertThrows(LockLostException.class, outer::unlock);
        assertEquals(99, quantity());
    }

    @Test
    void anUnfencedTransactionRollsBackAfterAKnownLoss() {
        assertThrows(LockLostException.class, () -> work.unfenced(() -> {
            decrement();
            loseLease();
        }));
        assertEquals(100, quantity());
    }

    @Test
    void inACallersTransactionTheLockIsKept() {
        readCommitted().executeWithoutResult(status -> {
            work.unfencedInNew(this::decrement);
            assertFalse(redis.isHeld("stock/1"));
            work.unfenced(this::decrement);
            work.unfenced(this::decrement);
            assertTrue(redis.isHeld("stock/1"));
            status.setRollbackOnly();
        });
        assertFalse(redis.isHeld("stock/1"));
        assertEquals(99, quantity());
    }

    @Test
    void aCallersOlderSnapshotIsAConflict() {
        buyOnSecond().join();
        TransactionTemplate repeatable = new TransactionTemplate(caller.getTransactionManager());
        repeatable.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
        assertThrows(ConflictException.class, () -> repeatable.executeWithoutResult(status -> {
            assertEquals(99, quantity());
            buyOnSecond().join();
            work.fenced(this::decrement);
        }));
        assertEquals(98, quantity());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aChangeThroughAnEarlierReferenceIsSaved(boolean isCollection) {
        jdbc.update("UPDATE item SET width = 1");
        Consumer<Runnable> changeAfterClaim = meanwhile -> readCommitted().executeWithoutResult(status -> {
            List<String> tags = item(1).tags;
            Item.Size size = item(1).size;
            int count = tags.size();
            meanwhile.run();
            work.fenced(() -> {});
            if (isCollection) {
                tags.add("tag " + count);
            } else {
                size.width++;
            }
        });
        changeAfterClaim.accept(() -> {});
        changeAfterClaim.accept(() -> buyOnSecond().join());
        assertEquals(3, jdbc.queryForObject("SELECT width + (SELECT COUNT(*) FROM item_tags) FROM item WHERE id = 1", Integer.class));
    }

    @Test
    void aDeletionThatWouldDetachALiveEntityIsAConflict() {
        jdbc.update("INSERT INTO bin (id, item_id) VALUES (1, 1)");
        assertThrows(ConflictException.class, () -> readCommitted().executeWithoutResult(status -> {
            Item item = first.bean(EntityManager.class).find(Bin.class, 1L).item;
            second.bean(JdbcTemplate.class).update("DELETE FROM bin");
            work.fenced(() -> item.quantity--);
        }));
    }

    @Test
    void aChangeToADeletedEntityIsAConflict() {
        assertThrows(ConflictException.class, () -> readCommitted().executeWithoutResult(status -> {
            Item item = item(2);
            second.bean(JdbcTemplate.class).update("DELETE FROM item WHERE id = 2");
            work.fenced(() -> item.quantity--);
        }));
    }

    @Test
    void aConvertedValueIsComparedAsItIsStored() {
        jdbc.update("UPDATE item SET price = 'EUR 10'");
        readCommitted().executeWithoutResult(status -> {
            Item item = item(1);
            second.bean(JdbcTemplate.class).update("UPDATE item SET price = 'EUR 3'");
            work.fenced(() -> item.quantity--);
        });
        assertEquals("EUR 3", jdbc.queryForObject("SELECT price FROM item WHERE id = 1", String.class));
    }

    @Test
    void aClaimThatASavepointHasUndoneProtectsNoCommit() {
        DataSource dataSource = new DriverManagerDataSource(jdbcUrl);
        PlatformTransactionManager manager = new DataSourceTransactionManager(dataSource);
        ApplicationContextRunner runner = Contexts.PLAIN.withPropertyValues("quorlock.url=" + redis.ask("url 0"));
        runner.withBean("dataSource", DataSource.class, () -> dataSource).withBean(Work.class).run(context ->
                assertThrows(LockLostException.class, () -> new TransactionTemplate(manager).executeWithoutResult(status -> {
                    Object savepoint = status.createSavepoint();
                    context.getBean(Work.class).fenced(this::loseLease);
                    status.rollbackToSavepoint(savepoint);
                })));
    }

    @Test
    void aConvertedValueWithoutEqualsIsNoChange() {
        jdbc.update("UPDATE item SET note = 'fragile'");
        caller.executeWithoutResult(status -> {
            Item item = item(1);
            work.fenced(() -> item.quantity--);
        });
        assertEquals(99, quantity());
        assertThrows(ConflictException.class, () -> readCommitted().executeWithoutResult(status -> {
            item(1).note.text += "!";
            second.bean(JdbcTemplate.class).update("UPDATE item SET note = 'heavy'");
            work.fenced(() -> {});
        }));
    }

    @Test
    void aLossInterruptsNeitherTheCommitNorItsCallbacks() {
        work.fenced(() -> {
            decrement();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    loseLease();
                    CurrentLease.get().lost().join();
                    assertEquals(Optional.empty(), first.bean(Client.class).semaphore("other", 1).permit().call(it -> it.awaitLost(Duration.ofMillis(200))));
                }
            });
        });
        assertEquals(99, quantity());
    }

    @Test
    void aChangeFromBeforeTheClaimIsAConflictOnlyIfARivalHasMadeOneToo() {
        List<Consumer<Item>> changes = List.of(item -> item.quantity--, items::delete);
        for (Consumer<Item> change : changes) {
            assertThrows(ConflictException.class, () -> readCommitted().executeWithoutResult(status -> {
                change.accept(item(1));
                buyOnSecond().join();
                work.fenced(this::decrement);
            }));
        }
        caller.executeWithoutResult(status -> {
            item(1).quantity--;
            item(1).tags = new ArrayList<>(List.of("b"));
            items.delete(item(2));
            work.fenced(() -> item(1).quantity--);
        });
        assertEquals(List.of(96), jdbc.queryForList("SELECT quantity FROM item", Integer.class));
    }

    @Test
    void fencedCallsNestAndFollowEachOtherInOneTransaction() {
        Stock stock = first.bean(Stock.class);
        caller.executeWithoutResult(status -> {
            stock.decrease(1, 1);
            stock.decrease(2, 1);
            work.fenced(() -> {
                item(1).quantity--;
                stock.decrease(1, 1);
            });
        });
        items.restock(2);
        assertEquals(List.of(97, 100), jdbc.queryForList("SELECT quantity FROM item ORDER BY id", Integer.class));
    }

    @Test
    void aTransactionThatCannotBeFencedFailsBeforeTheMethodRuns() {
        assertRefused("without a transaction", () -> work.fencedWithoutTransaction(this::decrement));
        assertRefused("read-only", () -> work.fencedReadOnly(this::decrement));
        assertRefused("not REQUIRES_NEW", () -> work.fenced(() -> work.fencedInNew(this::decrement)));
        assertEquals(100, quantity());
        work.unfenced(() -> work.fencedInNew(this::decrement));
        work.fenced(() -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                work.fencedInNew(TransactionTest.this::decrement);
            }
        }));
        assertEquals(98, quantity());
    }

    /** Runs {@code listener} where Spring runs a {@code @TransactionalEventListener}, and likewise only logs its errors. */
    static void listen(Runnable listener) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCompletion(int status) {
                listener.run();
            }
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCallFromAListenerBeginsItsOwnTransaction(boolean hasJpa) {
        DataSource dataSource = hasJpa ? first.bean(DataSource.class) : new DriverManagerDataSource(jdbcUrl);
        PlatformTransactionManager manager = hasJpa ? caller.getTransactionManager() : new DataSourceTransactionManager(dataSource);
        Runnable sell = () -> new JdbcTemplate(dataSource).update("UPDATE item SET quantity = quantity - 1");
        Contexts.PLAIN.withPropertyValues("quorlock.url=" + redis.ask("url 0")).withUserConfiguration(TransactionsFirst.class)
                .withInitializer(context -> context.getBeanFactory().registerSingleton("dataSource", dataSource))
                .withBean(PlatformTransactionManager.class, () -> manager).withBean(Work.class).run(context -> {
                    Work locked = context.getBean(Work.class);
                    List<Consumer<Runnable>> methods = List.of(locked::fenced, locked::unfenced, locked::withoutTransaction, locked::fencedInNew);
                    new TransactionTemplate(manager).executeWithoutResult(status -> listen(() -> methods.forEach(method -> method.accept(sell))));
                });
        assertEquals(96, quantity());
        assertEquals(Map.of(), TransactionSynchronizationManager.getResourceMap());
    }

    @Test
    void twoDataSourcesWithATransactionAreAmbiguousUnlessOneIsNamed() {
        TransactionTemplate other = new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource(jdbcUrl)));
        assertRefused("ambiguous", () -> other.executeWithoutResult(status -> work.fenced(this::decrement)));
        other.executeWithoutResult(status -> work.fencedInNamed(this::decrement));
        assertEquals(99, quantity());
    }

    @Configuration(proxyBeanMethods = false)
    @EnableTransactionManagement(proxyTargetClass = true, order = Ordered.HIGHEST_PRECEDENCE)
    static class TransactionsFirst {}

    @Test
    void plainJdbcWorksWhateverTheOrderOfTheTransactionAdvisor() {
        DataSource dataSource = new DriverManagerDataSource(jdbcUrl);
        Contexts.PLAIN.withPropertyValues("quorlock.url=" + redis.ask("url 0")).withUserConfiguration(TransactionsFirst.class)
                .withBean("dataSource", DataSource.class, () -> dataSource)
                .withBean(PlatformTransactionManager.class, () -> new DataSourceTransactionManager(dataSource))
                .withBean(Work.class)
                .run(context -> context.getBean(Work.class).fenced(() -> new JdbcTemplate(dataSource).update("UPDATE item SET quantity = 7")));
        assertEquals(7, quantity());
        Contexts.inMemory().withUserConfiguration(TransactionsFirst.class)
                .withBean("dataSource", DataSource.class, () -> new DriverManagerDataSource(jdbcUrl))
                .withBean(PlatformTransactionManager.class, () -> new DataSourceTransactionManager(dataSource))
                .withBean(Work.class)
                .run(context -> assertRefused("has no transaction", () -> context.getBean(Work.class).fencedInNamed(() -> {})));
    }
}
