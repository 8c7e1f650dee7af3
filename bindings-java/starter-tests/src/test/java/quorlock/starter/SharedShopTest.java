package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInstance;
import org.springframework.boot.test.util.TestPropertyValues;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.spring.boot.QuorlockAutoConfiguration;
import shop.Work;

/** A base for tests that borrow the application of a {@link TransactionTest}, because Hibernate takes seconds to start. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class SharedShopTest {
    final Instance app;
    final JdbcTemplate jdbc;
    final EntityManager entities;
    final Work locked;

    /** MySQL and MariaDB default to REPEATABLE READ, and PostgreSQL to READ COMMITTED. */
    final boolean isMySql;

    private final List<Instance> started = new ArrayList<>();

    SharedShopTest(Instance app) {
        this.app = app;
        jdbc = app.bean(JdbcTemplate.class);
        entities = app.bean(EntityManager.class);
        isMySql = !app.context().getEnvironment().getProperty("spring.datasource.url").startsWith("jdbc:postgresql");
        locked = start().bean(Work.class);
    }

    /** Starts a {@link Work} with its own client and warnings, on the application's transaction manager. */
    final Instance start(String... properties) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        for (String name : List.of("quorlock.url", "quorlock.ttl", "quorlock.server-timeout")) {
            TestPropertyValues.of(name + "=" + app.context().getEnvironment().getProperty(name)).applyTo(context);
        }
        TestPropertyValues.of(properties).applyTo(context);
        context.getBeanFactory().registerSingleton("dataSource", app.bean(DataSource.class));
        context.getBeanFactory().registerSingleton("transactionManager", app.bean(PlatformTransactionManager.class));
        context.getBeanFactory().registerSingleton("entityManagerFactory", app.bean(EntityManagerFactory.class));
        context.register(Work.class, TransactionTest.TransactionsFirst.class, QuorlockAutoConfiguration.class);
        context.refresh();
        Instance instance = new Instance(context);
        started.add(instance);
        return instance;
    }

    @BeforeEach
    final void fillWallets() {
        inTransaction(() -> {
            jdbc.update("DELETE FROM purchase");
            jdbc.update("DELETE FROM wallet");
            jdbc.update("INSERT INTO wallet (id, balance, tier) VALUES (1, 1000, 'BASIC'), (2, 1000, 'GOLD')");
            jdbc.update("INSERT INTO purchase (id, version, payer, wallet_id) VALUES (1, 0, 'nobody', 2)");
        });
    }

    @AfterAll
    final void stop() {
        started.forEach(Instance::close);
    }

    final int balance() {
        return number("SELECT balance FROM wallet WHERE id = 1");
    }

    final int number(String query) {
        return jdbc.queryForObject(query, Integer.class);
    }

    static CompletableFuture<Void> onAnotherThread(Runnable work) {
        return CompletableFuture.runAsync(work, task -> new Thread(task).start());
    }

    /** Commits a statement on another connection, without a lock. */
    final void meanwhile(String statement) {
        onAnotherThread(() -> jdbc.update(statement)).join();
    }

    /** Begins this transaction's snapshot first. */
    final void chargeMeanwhile() {
        assertEquals(1000, balance());
        meanwhile("UPDATE wallet SET balance = balance - 100 WHERE id = 1");
    }

    final void payMeanwhile() {
        meanwhile("UPDATE purchase SET payer = 'them', version = version + 1");
    }

    final void inTransaction(Runnable work) {
        app.bean(TransactionTemplate.class).executeWithoutResult(status -> work.run());
    }

    final void atReadCommitted(Runnable work) {
        TransactionTemplate template = new TransactionTemplate(app.bean(PlatformTransactionManager.class));
        template.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
        template.executeWithoutResult(status -> work.run());
    }

    /** Does what open-in-view does around a request. */
    final void inView(Runnable request) {
        EntityManagerFactory factory = app.bean(EntityManagerFactory.class);
        try (EntityManager open = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(open));
            request.run();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }
}
