package quorlock.datasources;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.alibaba.druid.pool.DruidDataSource;
import com.baomidou.dynamic.datasource.annotation.DSTransactional;
import com.baomidou.dynamic.datasource.spring.boot.autoconfigure.DynamicDataSourceAutoConfiguration;
import com.baomidou.dynamic.datasource.tx.TransactionContext;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.apache.shardingsphere.driver.api.yaml.YamlShardingSphereDataSourceFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.aop.AopAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.ConflictException;
import quorlock.Lease;
import quorlock.Sql;
import quorlock.StaleFenceException;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.QuorlockAutoConfiguration;
import quorlock.spring.boot.WithLock;
import quorlock.testbed.Await;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;

/** Data sources that parse or route each statement. Whatever does not work behind one must fail before the program's code runs. */
class DataSourceTest {
    private static final Map<String, Testbed> SERVERS = new HashMap<>();

    static class Sales {
        @WithLock(name = "'stock'", fenced = true)
        @Transactional
        public void fenced(Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'", fenced = true, releaseAfterClaim = true)
        @Transactional
        public void releasing(Runnable work) {
            work.run();
        }
    }

    /** It has no {@code @Transactional}, whose interceptor would also place the lock. */
    static class DynamicSales {
        @WithLock(name = "'stock'")
        @DSTransactional
        public void unfenced(Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'", fenced = true)
        @DSTransactional
        public void fenced(Runnable work) {
            work.run();
        }

        @DSTransactional
        public void withoutLock(Runnable work) {
            work.run();
        }

        @WithLock(name = "#p0")
        public void step(String name) {}
    }

    @AfterAll
    static void stopServers() {
        SERVERS.values().forEach(Testbed::close);
    }

    /** Returns the URL of a database with the fence table, in which nothing has been sold. */
    private static String database(String server) throws SQLException {
        String url = Jdbc.url(server.replace("-9", ""), SERVERS.computeIfAbsent(server, Testbed::new).ask("servers 1"));
        DataSource direct = new DriverManagerDataSource(url);
        Sql.createFenceTable(direct);
        new JdbcTemplate(direct).batchUpdate("CREATE TABLE IF NOT EXISTS stock_0 (id INT PRIMARY KEY, sold INT)",
                "CREATE TABLE IF NOT EXISTS stock_1 (id INT PRIMARY KEY, sold INT)",
                "DELETE FROM quorlock_fences", "DELETE FROM stock_1", "INSERT INTO stock_1 VALUES (1, 0)");
        return url;
    }

    private static ApplicationContextRunner application(String library, String url) {
        ApplicationContextRunner runner = new ApplicationContextRunner()
                .withPropertyValues("quorlock.url=memory://" + UUID.randomUUID(), "quorlock.ttl=1h", "quorlock.server-timeout=1m")
                .withConfiguration(AutoConfigurations.of(QuorlockAutoConfiguration.class, AopAutoConfiguration.class,
                        DataSourceTransactionManagerAutoConfiguration.class, TransactionAutoConfiguration.class))
                .withBean(Sales.class);
        return switch (library) {
            case "Druid stat,wall", "Druid stat" -> runner.withBean(DruidDataSource.class, () -> druid(url, library.replace("Druid ", "")));
            case "ShardingSphere" -> runner.withBean(DataSource.class, () -> shardingSphere(url));
            default -> runner.withConfiguration(AutoConfigurations.of(DynamicDataSourceAutoConfiguration.class))
                    .withPropertyValues("spring.datasource.dynamic.datasource.master.url=" + url,
                            "spring.datasource.dynamic.datasource.master.type=com.zaxxer.hikari.HikariDataSource");
        };
    }

    private static DruidDataSource druid(String url, String filters) {
        DruidDataSource pool = new DruidDataSource();
        pool.setUrl(url);
        pool.setValidationQuery("SELECT 1");
        try {
            pool.setFilters(filters);
        } catch (SQLException error) {
            throw new AssertionError(error);
        }
        return pool;
    }

    private static DataSource shardingSphere(String url) {
        String rules = """
                databaseName: shop
                dataSources:
                  main:
                    dataSourceClassName: com.zaxxer.hikari.HikariDataSource
                    jdbcUrl: URL
                    username: app
                rules:
                - !SHARDING
                  tables:
                    stock:
                      actualDataNodes: main.stock_${0..1}
                      tableStrategy: {standard: {shardingColumn: id, shardingAlgorithmName: by_id}}
                  shardingAlgorithms:
                    by_id: {type: INLINE, props: {algorithm-expression: 'stock_${id % 2}'}}
                - !SINGLE
                  tables: [FENCES]
                """;
        try {
            String tables = url.startsWith("jdbc:postgresql") ? "main.public.quorlock_fences" : "main.quorlock_fences";
            return YamlShardingSphereDataSourceFactory.createDataSource(
                    rules.replace("URL", url).replace("FENCES", tables).getBytes(StandardCharsets.UTF_8));
        } catch (SQLException | IOException error) {
            throw new AssertionError(error);
        }
    }

    /** The last column lists what the manual calls unsupported. */
    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            Druid stat,wall    | mysql      | releaseAfterClaim fencedTransaction
            Druid stat,wall    | mysql-9    | releaseAfterClaim fencedTransaction
            Druid stat,wall    | postgresql | create-table fenced releaseAfterClaim fencedTransaction wait-time
            Druid stat         | mysql-9    | ''
            Druid stat         | postgresql | ''
            dynamic-datasource | mysql      | ''
            dynamic-datasource | mysql-9    | ''
            dynamic-datasource | postgresql | ''
            ShardingSphere     | mysql      | releaseAfterClaim fencedTransaction
            ShardingSphere     | mysql-9    | releaseAfterClaim fencedTransaction
            ShardingSphere     | postgresql | create-table pruneFences fenced releaseAfterClaim fencedTransaction wait-time
            """)
    void eachFeatureKeepsEveryUpdateOrFailsBeforeTheSale(String library, String server, String unsupported) throws SQLException {
        String url = database(server);
        Map<String, Throwable> failures = new LinkedHashMap<>();
        ApplicationContextRunner application = application(library, url);
        String table = library.equals("ShardingSphere") ? "stock" : "stock_1";
        application.run(context -> {
            Shop shop = new Shop(context, url, table, failures);
            Sales sales = context.getBean(Sales.class);
            DataSource dataSource = context.getBean(DataSource.class);
            shop.attempt("create-table", () -> Sql.createFenceTable(dataSource));
            shop.attempt("pruneFences", () -> Sql.pruneFences(dataSource, null));
            shop.check("fenced", sales::fenced);
            shop.check("releaseAfterClaim", sales::releasing);
            shop.attempt("fencedTransaction", () -> {
                try (Lease lease = context.getBean(Client.class).lock("other").acquire()) {
                    Sql.fencedTransaction(dataSource, lease).run(connection -> shop.hasBegun.set(true));
                }
            });
        });
        application.withPropertyValues("quorlock.fence.wait-time=1m").run(context ->
                new Shop(context, url, table, failures).check("wait-time", context.getBean(Sales.class)::fenced));
        assertEquals(unsupported, String.join(" ", failures.keySet()), failures::toString);
    }

    @Test
    void theLockOutlastsTheCommitOfDsTransactional() throws SQLException {
        String url = database("mysql");
        application("dynamic-datasource", url).withBean(DynamicSales.class).run(context -> {
            Shop shop = new Shop(context, url, "stock_1", Map.of());
            DynamicSales sales = context.getBean(DynamicSales.class);
            AtomicBoolean wasHeld = new AtomicBoolean();
            sales.unfenced(() -> {
                shop.sellOne();
                assertEquals(0, shop.committed());
                Lease lease = CurrentLease.get();
                TransactionContext.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        wasHeld.set(lease.held());
                    }
                });
            });
            assertTrue(wasHeld.get());
            assertThrows(IllegalTransactionStateException.class, () -> sales.fenced(shop::sellOne));
            assertEquals(1, shop.committed());
        });
    }

    @Test
    void aCallThatWouldReleaseBeforeItsCallersDsTransactionalCommitsIsRefused() throws SQLException {
        application("dynamic-datasource", database("mysql")).withBean(DynamicSales.class).run(context -> {
            DynamicSales sales = context.getBean(DynamicSales.class);
            sales.step("stock");
            sales.unfenced(() -> sales.step("stock"));
            List<Runnable> calls = List.of(() -> sales.unfenced(() -> sales.step("other")), () -> sales.withoutLock(() -> sales.step("stock")),
                    () -> sales.withoutLock(() -> sales.unfenced(() -> {})), () -> sales.withoutLock(() -> sales.fenced(() -> {})));
            for (Runnable call : calls) {
                assertTrue(assertThrows(IllegalTransactionStateException.class, call::run).getMessage().contains("its caller's @DSTransactional"));
                assertFalse(context.getBean(Client.class).inspect("stock").held());
            }
        });
    }

    private interface Feature {
        void use() throws SQLException;
    }

    private static final class Shop {
        final AtomicBoolean hasBegun = new AtomicBoolean();
        private final Client client;
        private final JdbcTemplate jdbc;
        private final JdbcTemplate direct;
        private final TransactionTemplate repeatableRead;
        private final String table;
        private final boolean isPostgreSql;
        private final Map<String, Throwable> failures;

        Shop(ApplicationContext context, String url, String table, Map<String, Throwable> failures) {
            client = context.getBean(Client.class);
            jdbc = new JdbcTemplate(context.getBean(DataSource.class));
            direct = new JdbcTemplate(new DriverManagerDataSource(url));
            repeatableRead = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
            repeatableRead.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
            isPostgreSql = url.startsWith("jdbc:postgresql");
            this.table = table;
            this.failures = failures;
        }

        int committed() {
            return direct.queryForObject("SELECT sold FROM stock_1", Integer.class);
        }

        int sold() {
            return jdbc.queryForObject("SELECT sold FROM " + table + " WHERE id = 1", Integer.class);
        }

        void sellOne() {
            jdbc.update("UPDATE " + table + " SET sold = ? WHERE id = 1", sold() + 1);
        }

        /** Returns whether the feature is supported. */
        boolean attempt(String name, Feature feature) {
            hasBegun.set(false);
            try {
                feature.use();
                return true;
            } catch (SQLException | RuntimeException error) {
                assertFalse(hasBegun.get(), () -> name + " failed too late: " + error);
                failures.put(name, NestedExceptionUtils.getMostSpecificCause(error));
                return false;
            }
        }

        void check(String name, Consumer<Runnable> sale) {
            if (attempt(name, () -> sale.accept(() -> hasBegun.set(true)))) {
                aSuccessorWaitsForTheCommit(sale);
                aNewerTokenRejectsTheSale(sale);
                anOutdatedSnapshotIsAConflict(sale);
            }
        }

        private void aSuccessorWaitsForTheCommit(Consumer<Runnable> sale) {
            String waiting = isPostgreSql
                    ? "SELECT 1 FROM pg_locks WHERE NOT granted"
                    : "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT INTO quorlock_fences%'";
            int before = committed();
            AtomicReference<CompletableFuture<Void>> next = new AtomicReference<>();
            sale.accept(() -> {
                client.breakLock("stock");
                next.set(CompletableFuture.runAsync(() -> sale.accept(this::sellOne), task -> new Thread(task).start()));
                Await.until("the next claim waits", () -> !direct.queryForList(waiting).isEmpty());
                sellOne();
            });
            next.get().join();
            assertEquals(before + 2, committed());
        }

        private void anOutdatedSnapshotIsAConflict(Consumer<Runnable> sale) {
            sale.accept(() -> {});
            assertThrows(ConflictException.class, () -> repeatableRead.executeWithoutResult(status -> {
                sold();
                CompletableFuture.runAsync(() -> sale.accept(this::sellOne), task -> new Thread(task).start()).join();
                sale.accept(this::sellOne);
            }));
        }

        private void aNewerTokenRejectsTheSale(Consumer<Runnable> sale) {
            int before = committed();
            direct.update("UPDATE quorlock_fences SET fence = fence * 2");
            assertThrows(StaleFenceException.class, () -> sale.accept(this::sellOne));
            direct.update("DELETE FROM quorlock_fences");
            assertEquals(before, committed());
        }
    }
}
