package programs;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.integration.aggregator.AggregatingMessageHandler;
import org.springframework.integration.aggregator.DefaultAggregatingMessageGroupProcessor;
import org.springframework.integration.channel.QueueChannel;
import org.springframework.integration.support.MessageBuilder;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import programs.Store.Stock;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.Sql;
import quorlock.locks.QuorlockReentrantLock;
import quorlock.spring.integration.QuorlockLockRegistry;
import quorlock.spring.integration.QuorlockLockRegistry6;
import quorlock.testbed.Await;

/** Programs that use a plain lock or an adapter in or around a transaction. Each gets the right result, or is refused before it commits. */
@SuppressWarnings({"rawtypes", "unchecked"}) // In Spring Integration 6, the registry has no type parameter.
abstract class EarlyReleases extends Programs {
    private final Client client;
    private final AtomicInteger sold = new AtomicInteger();
    private final List<DynamicTest> tests = new ArrayList<>();

    EarlyReleases(ConfigurableApplicationContext context) {
        super(context);
        client = context.getBean(Client.class);
    }

    @TestFactory
    List<DynamicTest> programs() {
        works("a lock around the transaction", () -> {
            locked(() -> transaction(this::sell));
            counted(1);
        });
        works("a test calls that twice, and rolls back", () -> template().executeWithoutResult(status -> {
            for (int i = 0; i < 2; i++) {
                locked(() -> transaction(this::sell));
            }
            assertEquals(98, entities.find(Stock.class, 1L).quantity);
            status.setRollbackOnly();
        }));
        works("a test checks that the lock is free", () -> template().executeWithoutResult(status -> {
            locked(this::sell);
            assertFalse(client.inspect("stock").held());
            status.setRollbackOnly();
        }));
        works("a release after the transaction's end", () -> raced(() -> {
            Lease lease = client.lock("stock").acquire();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                    lease.close();
                }
            });
            sell();
        }));
        works("a claim inside the transaction", () -> {
            transaction(() -> client.lock("stock").run(lease -> {
                try {
                    Sql.claimFence(DataSourceUtils.getConnection(db.getDataSource()), lease);
                } catch (SQLException error) {
                    throw new IllegalStateException(error);
                }
                sell();
            }));
            counted(1);
        });
        works("@WithLock with REQUIRES_NEW", () -> raced(() -> work.apart(this::sell)));
        works("a read-only transaction", () -> transaction(it -> it.setReadOnly(true), () -> locked(() -> entities.find(Stock.class, 1L))));
        works("a semaphore and a read lock", () -> transaction(() -> {
            client.semaphore("api", 2).permits(1).run(lease -> {});
            client.rwLock("prices").read().run(lease -> {});
        }));
        works("ShedLock inside a transaction", () -> transaction(() -> new DefaultLockingTaskExecutor(context.getBean(LockProvider.class)) .executeWithLock((Runnable) () -> {}, new LockConfiguration(Instant.now(), "report", Duration.ofSeconds(30), Duration.ZERO))));
        works("a lock for a file, with the transaction suspended", () -> transaction(() -> transaction(it -> it.setPropagationBehavior(TransactionDefinition.PROPAGATION_NOT_SUPPORTED), () -> locked("file", () -> {}))));
        works("a lock for a file, which may be released before the commit", () -> transaction(() -> client.lock("file").releaseBeforeCommit(true).run(lease -> {})));

        // These would lose updates.
        refused("Lock.run inside the transaction", () -> raced(() -> locked(this::sell)));
        refused("lock and unlock inside the transaction", () -> raced(() -> locked(new QuorlockReentrantLock(client, "stock"), this::sell)));
        refused("the registry inside the transaction", () -> raced(() -> locked(registry().obtain("stock"), this::sell)));
        refused("the transaction loads the entity before the lock", () -> {
            transaction(() -> {
                entities.find(Stock.class, 1L);
                rival().join();
                locked(this::sell);
            });
            counted(1);
        });
        refused("the transaction reads before the lock at REPEATABLE READ", () -> {
            Runnable book = () -> db.update("INSERT INTO booking SELECT 1 FROM stock WHERE NOT EXISTS (SELECT * FROM booking)");
            transaction(it -> it.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ), () -> {
                db.queryForList("SELECT * FROM stock");
                start(() -> locked(book)).join();
                locked(book);
            });
            assertEquals(1, db.queryForObject("SELECT count(*) FROM booking", int.class));
        });
        refused("a sale, and an audit with REQUIRES_NEW", () -> raced(() -> locked(() -> {
            sell();
            apart(() -> {});
        })));

        // These are right, but cannot be told from those above.
        refused("a lock for a file", () -> transaction(() -> locked("file", () -> {})));
        refused("a lock around REQUIRES_NEW", () -> raced(() -> locked(() -> apart(this::sell))));
        refused("a loop over 300 files", () -> transaction(() -> {
            for (int i = 0; i < 300; i++) locked("file/" + i, () -> {});
        }));
        refused("two files in opposite orders", () -> {
            var both = new Phaser(2);
            CompletableFuture.allOf(Stream.of("ab", "ba").map(order -> start(() -> transaction(() -> {
                locked(order.substring(0, 1), () -> {});
                both.arriveAndAwaitAdvance();
                locked(order.substring(1), () -> {});
            }))).toArray(CompletableFuture[]::new)).join();
        });
        refused("the transaction awaits a worker that takes the file's lock", () -> transaction(() -> {
            locked("file", () -> {});
            start(() -> locked("file", () -> {})).join();
        }));
        refused("Spring Integration's aggregator in a transaction", () -> aggregate(registry()));

        // The option, and the remedies that need none.
        works("an aggregator whose registry has the option", () -> aggregate(registry() instanceof QuorlockLockRegistry6 six
                ? six.releaseBeforeCommit(true) : releasing(registry())));
        works("a reentrant lock with the option, around REQUIRES_NEW", () -> raced(() ->
                locked(new QuorlockReentrantLock(client, "stock").releaseBeforeCommit(true), () -> apart(this::sell))));
        works("a lock around REQUIRES_NEW, after the commit", () -> {
            transaction(() -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    locked(() -> apart(EarlyReleases.this::sell));
                }
            }));
            counted(1);
        });
        refused("a lock from before the transaction, which is released in it", () -> {
            Lease lease = client.lock("stock").acquire();
            transaction(() -> {
                sell();
                lease.close();
            });
        });
        refused("a lock in a callback before the commit", () -> transaction(() ->
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        locked(EarlyReleases.this::sell);
                    }
                })));
        return tests;
    }

    private static LockRegistry releasing(Object registry) {
        return ((QuorlockLockRegistry) registry).releaseBeforeCommit(true);
    }

    private void works(String name, Runnable body) {
        tests.add(DynamicTest.dynamicTest(name, () -> {
            reset();
            body.run();
        }));
    }

    private void refused(String name, Runnable body) {
        works(name, () -> {
            Throwable cause = NestedExceptionUtils.getMostSpecificCause(assertThrows(RuntimeException.class, body::run, name));
            String message = assertInstanceOf(InvalidArgumentException.class, cause, name).getMessage();
            assertTrue(message.contains("@WithLock") && message.contains("releaseBeforeCommit(true)"), message);
            counted(0);
            assertEquals(0, client.stats().holding());
        });
    }

    private void reset() {
        sold.set(0);
        meanwhile("DELETE FROM stock", "INSERT INTO stock (id, quantity) VALUES (1, 100)", "CREATE TABLE IF NOT EXISTS booking (seat INT)",
                "DELETE FROM booking");
    }

    private TransactionTemplate template() {
        return new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    }

    private void transaction(Runnable body) {
        work.transaction(body);
    }

    private void transaction(Consumer<TransactionTemplate> settings, Runnable body) {
        TransactionTemplate template = template();
        settings.accept(template);
        template.executeWithoutResult(status -> body.run());
    }

    private void apart(Runnable body) {
        transaction(it -> it.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW), body);
    }

    private void locked(String name, Runnable body) {
        client.lock(name).run(lease -> body.run());
    }

    private void locked(Runnable body) {
        locked("stock", body);
    }

    private static void locked(java.util.concurrent.locks.Lock lock, Runnable body) {
        lock.lock();
        try {
            body.run();
        } finally {
            lock.unlock();
        }
    }

    private void sell() {
        entities.find(Stock.class, 1L).quantity--;
    }

    private CompletableFuture<Void> rival() {
        return start(() -> {
            locked(() -> transaction(this::sell));
            sold.incrementAndGet();
        });
    }

    private void counted(int sales) {
        assertEquals(100 - sold.get() - sales, number("SELECT quantity FROM stock"));
    }

    private LockRegistry registry() {
        return context.getBean(LockRegistry.class);
    }

    /** A rival comes between the release and the commit. */
    private void raced(Runnable sale) {
        List<CompletableFuture<Void>> rivals = new ArrayList<>();
        try {
            transaction(() -> {
                sale.run();
                rivals.add(rival());
                Await.until("the rival has ended or waits", () -> rivals.get(0).isDone() || client.inspect("stock").waiters() > 0);
            });
        } finally {
            rivals.forEach(CompletableFuture::join);
        }
        counted(1);
    }

    private void aggregate(LockRegistry locks) {
        var output = new QueueChannel();
        var handler = new AggregatingMessageHandler(new DefaultAggregatingMessageGroupProcessor());
        handler.setLockRegistry(locks);
        handler.setOutputChannel(output);
        handler.setBeanFactory(context.getAutowireCapableBeanFactory());
        handler.afterPropertiesSet();
        for (int part = 1; part <= 2; part++) {
            var message = MessageBuilder.withPayload(part).setCorrelationId("order").setSequenceNumber(part).setSequenceSize(2).build();
            transaction(() -> handler.handleMessage(message));
        }
        assertEquals(1, output.getQueueSize());
    }
}
