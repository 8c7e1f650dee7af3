import com.google.gson.Gson;
import com.zaxxer.hikari.HikariDataSource;
import java.lang.management.ManagementFactory;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import quorlock.LockBusyException;
import quorlock.spring.boot.WithLock;

/** A Spring Boot instance for sale.py, which sells with each kind of lock. It answers each JSON command on stdin with one line on stdout. */
@EnableAutoConfiguration
@Import(Sale.Stock.class)
final class Sale {
    private static final String LOCK_NOT_AVAILABLE = "55P03";
    private static final Scanner INPUT = new Scanner(System.in);

    /** One buyer arrives at each of the times, which are CLOCK_MONOTONIC nanoseconds. They take turns among the items. */
    record Command(String variant, long[] arrivals, int[] items, Pause pause) {}

    /** The outcome is "sold", "timeout" or an error. The connections are those in use when the buyer arrived. */
    record Buyer(long arrived, long answered, String outcome, int connections) {}

    record Reply(List<Buyer> buyers, long jitMs) {}

    /** Where a sale waits to be frozen. */
    enum Pause { NEVER, AFTER_READ, BEFORE_COMMIT }

    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final Stock stock;
    private final HikariDataSource pool;
    private final RedissonClient redisson;
    private final long timeoutMs;

    Sale(Stock stock, HikariDataSource pool, @Value("${quorlock.url}") String url, @Value("${sale.ttl}") long ttlMs,
            @Value("${sale.timeout}") long timeoutMs) {
        this.stock = stock;
        this.pool = pool;
        this.timeoutMs = timeoutMs;
        var settings = new org.redisson.config.Config().setLockWatchdogTimeout(ttlMs);
        settings.useSingleServer().setAddress(url);
        redisson = Redisson.create(settings);
    }

    public static void main(String[] args) {
        Sale sale = SpringApplication.run(Sale.class, args).getBean(Sale.class);
        Gson json = new Gson();
        System.out.println("ready");
        while (INPUT.hasNextLine()) {
            System.out.println(json.toJson(sale.run(json.fromJson(INPUT.nextLine(), Command.class))));
        }
        System.exit(0);
    }

    private Reply run(Command command) {
        long compiled = jitMs();
        List<CompletableFuture<Buyer>> buyers = new ArrayList<>();
        for (long arrival : command.arrivals()) {
            while (System.nanoTime() < arrival) {
                LockSupport.parkNanos(arrival - System.nanoTime());
            }
            int item = command.items()[buyers.size() % command.items().length];
            int connections = pool.getHikariPoolMXBean().getActiveConnections();
            buyers.add(CompletableFuture.supplyAsync(() -> buy(command.variant(), item, command.pause()), threads)
                    .thenApply(outcome -> new Buyer(arrival, System.nanoTime(), outcome, connections)));
        }
        return new Reply(buyers.stream().map(CompletableFuture::join).toList(), jitMs() - compiled);
    }

    private static long jitMs() {
        return ManagementFactory.getCompilationMXBean().getTotalCompilationTime();
    }

    private String buy(String variant, int item, Pause pause) {
        try {
            switch (variant) {
                case "plain" -> stock.sellLocked(item, pause);
                case "fenced" -> stock.sellFenced(item, pause);
                case "overlapping" -> stock.sellOverlapping(item, pause);
                case "redisson" -> sellUnder(redisson.getLock("lock/" + item), item, pause);
                case "redisson-fair" -> sellUnder(redisson.getFairLock("fair/" + item), item, pause);
                case "redisson-spin" -> sellUnder(redisson.getSpinLock("spin/" + item), item, pause);
                case "row" -> stock.sellForUpdate(item, pause);
                default -> throw new IllegalArgumentException("unknown variant: " + variant);
            }
            return "sold";
        } catch (LockBusyException | TimeoutException busy) {
            return "timeout";
        } catch (InterruptedException | RuntimeException error) {
            Throwable cause = NestedExceptionUtils.getMostSpecificCause(error);
            boolean poolTimedOut = cause instanceof SQLTransientConnectionException;
            boolean rowTimedOut = cause instanceof SQLException sql && LOCK_NOT_AVAILABLE.equals(sql.getSQLState());
            return poolTimedOut || rowTimedOut ? "timeout" : cause.toString();
        }
    }

    /** It passes no lease time, because that would turn Redisson's watchdog off. */
    private void sellUnder(RLock lock, int item, Pause pause) throws InterruptedException, TimeoutException {
        if (!lock.tryLock(timeoutMs, TimeUnit.MILLISECONDS)) {
            throw new TimeoutException();
        }
        try {
            stock.sell(item, pause);
        } finally {
            lock.unlock();
        }
    }

    /** The same transaction under each kind of lock. */
    @Transactional
    static class Stock {
        private static final String NAME = "'stock/' + #p0";
        private static final String READ = "SELECT quantity FROM stock WHERE item = ?";

        private final JdbcClient db;

        Stock(JdbcClient db) {
            this.db = db;
        }

        @WithLock(name = NAME)
        public void sellLocked(int item, Pause pause) {
            sell(item, pause);
        }

        @WithLock(name = NAME, fenced = true)
        public void sellFenced(int item, Pause pause) {
            sell(item, pause);
        }

        @WithLock(name = NAME, fenced = true, releaseAfterClaim = true)
        public void sellOverlapping(int item, Pause pause) {
            sell(item, pause);
        }

        public void sell(int item, Pause pause) {
            readAndWrite(READ, item, pause);
        }

        public void sellForUpdate(int item, Pause pause) {
            readAndWrite(READ + " FOR UPDATE", item, pause);
        }

        private void readAndWrite(String read, int item, Pause pause) {
            int quantity = db.sql(read).param(item).query(Integer.class).single();
            if (pause == Pause.AFTER_READ) {
                awaitFreeze();
            } else if (pause == Pause.BEFORE_COMMIT) {
                // This runs after every beforeCommit callback, so also after quorlock's last check of the lease.
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCompletion() {
                        awaitFreeze();
                    }
                });
            }
            db.sql("INSERT INTO sales VALUES (?)").param(item).update();
            db.sql("UPDATE stock SET quantity = ? WHERE item = ?").params(quantity - 1, item).update();
        }

        /** An interrupt does not end this wait, just as it would not end a real freeze. */
        private static void awaitFreeze() {
            System.out.println("paused");
            INPUT.nextLine();
        }
    }
}
