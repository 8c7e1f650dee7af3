package quorlock.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import quorlock.Atomic;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.Election;
import quorlock.JobRun;
import quorlock.LeaderWatch;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockLostException;
import quorlock.Rate;
import quorlock.RateLimit;
import quorlock.Replacement;
import quorlock.RunOnce;
import quorlock.ScheduledJob;
import quorlock.Semaphore;
import quorlock.Sql;
import quorlock.Transaction;
import quorlock.TransactionOutcome;

/**
 * The one list of operations. Each public method of the jar must be called in this file, or be in {@link #LOCAL}: {@link OperationListTest}
 * checks that. {@link InterruptTableTest} interrupts each operation at each step, and {@link EndedHandleTableTest} excuses only the local methods.
 */
final class Operations {
    /** Each line has a class, and its methods that send no request and change nothing: factories, options and getters. */
    static final Set<String> LOCAL = methods("""
            Atomic replace transaction
            Attempt attempt
            Client addresses atomic builder closed create election lock lockAll prometheus rateLimit rateLimitStats runOnce rwLock scheduled
            Client semaphore stats toString version
            ClientBuilder build caFile claimWindow clientCert clientKey confirmReplicas credentials drift exactKeys keepFence label maxTtl
            ClientBuilder password passwordFile prefix restartGuard serverTimeout tlsVerify ttl username waitTime
            Credentials of password toString
            Election lockDelay name watch within
            FencedTransaction idleTimeout outcome releaseAfterClaim waitTime
            JobRun attempt lastTick lease tick toString
            Lease fence held lost lostReason name names remaining toString
            Lock reentrant releaseBeforeCommit toString within
            LockOptions label maxHold renew ttl waitForever waitTime
            Rate batch burst of strict toString
            RateLimit name plus
            Replacement progress ttl
            Reply bytes integer list text toString type
            Result bytes ran text toString
            RunOnce atLeastFor maxAttempts name retryAfter within
            RwLock name read write
            ScheduledJob again at name within
            ScheduledJobBuilder build cron every maxAttempts overlap retryAfter tz
            Semaphore name permit permits
            Sql fencedTransaction
            Transaction maxAttempts waitTime
            """);

    private static final Duration DAY = Duration.ofDays(1);
    private static final Instant TICK = Instant.parse("2024-03-01T00:00:00Z");
    private static final String INCR = "return redis.call('INCR', KEYS[1])";
    private static final int ITEMS = 1500;

    private final List<Operation> all = new ArrayList<>();

    /** What the data shows after several runs. */
    enum Writes {
        NOTHING,
        /** All runs together write once. */
        ONCE,
        /** Each run writes once. One that an interrupt has ended has not written; one whose future was cancelled may have. */
        EACH_RUN,
        /** Like {@link #EACH_RUN}, but an interrupted run may have written too. */
        EACH_RUN_EVEN_IF_INTERRUPTED
    }

    interface Program {
        void run(Caller caller) throws Exception;
    }

    interface Count {
        /** Returns how many writes the data shows, and fails if it shows a part of one. */
        long of(Caller.Case shared) throws Exception;
    }

    record Operation(String name, boolean hasAsync, Writes writes, Count count, Program program) {}

    private Operations() {}

    static List<Operation> all() {
        Operations list = new Operations();
        list.locks();
        list.leases();
        list.elections();
        list.jobs();
        list.inspection();
        list.rateLimits();
        list.atomicUpdates();
        list.transactions();
        list.sql();
        return list.all;
    }

    static Set<String> methods(String lines) {
        return lines.lines().map(line -> line.split(" ", -1))
                .flatMap(words -> Stream.of(words).skip(1).map(name -> words[0] + "." + name)).collect(Collectors.toSet());
    }

    static String nameOf(Method method) {
        return method.getDeclaringClass().getSimpleName() + "." + method.getName();
    }

    private void add(String name, Program program) {
        all.add(new Operation(name, true, Writes.NOTHING, shared -> 0, program));
    }

    private void addBlocking(String name, Program program) {
        all.add(new Operation(name, false, Writes.NOTHING, shared -> 0, program));
    }

    /** The program increments the counter {@code n}. */
    private void add(String name, Writes writes, Program program) {
        add(name, writes, shared -> shared.read("n"), program);
    }

    private void add(String name, Writes writes, Count count, Program program) {
        all.add(new Operation(name, true, writes, count, program));
    }

    private void addLock(String name, Function<Caller, Lock> create) {
        add(name + ", acquire", c -> {
            Lock lock = create.apply(c);
            c.hold(c.call(lock::acquire, lock::acquireAsync));
        });
    }

    private void locks() {
        addLock("lock", c -> c.client.lock(c.key));
        addLock("busy lock", c -> c.client.lock(c.busy(c.key)));
        addLock("multi-lock", c -> c.client.lockAll(List.of(c.key, c.key + 2)));
        addLock("busy multi-lock", c -> c.client.lockAll(List.of(c.key, c.busy(c.key + 2))));
        addLock("semaphore", c -> c.client.semaphore(c.key, 2).permits(2));
        addLock("read lock", c -> c.client.rwLock(c.key).read());
        add("tryAcquire", c -> {
            Lock lock = c.client.lock(c.key);
            Optional<Lease> lease = c.call(lock::tryAcquire, lock::tryAcquireAsync);
            // An earlier run's release may still be on its way.
            c.hold(lease.isPresent() ? lease.get() : lock.acquire());
        });
        addBlocking("acquireUninterruptibly", c -> c.hold(c.call(c.client.lock(c.busy(c.key))::acquireUninterruptibly)));
        add("lock, call", c -> {
            Lock lock = c.client.lock(c.busy(c.key));
            c.call(() -> lock.call(lease -> c.work()), () -> lock.callAsync(lease -> c.workAsync()));
        });
        add("getOrRun", Writes.ONCE, c -> {
            Lock lock = c.client.lock(c.busy(c.key));
            Supplier<Optional<String>> read = () -> {
                c.step();
                return Optional.of("done").filter(_ -> c.shared.read("n") > 0);
            };
            assertEquals("done", c.call(() -> lock.getOrRun(read::get, _ -> c.job()),
                    () -> lock.getOrRunAsync(() -> CompletableFuture.completedFuture(read.get()), _ -> c.jobAsync())));
        });
        addBlocking("reentrant", c -> {
            Lock lock = c.client.lock(c.key).reentrant(true);
            lock.run(outer -> c.hold(c.call(lock::acquire)));
        });
        add("within", c -> {
            Lock lock = c.client.lock(c.key);
            try (Lease outer = lock.acquire()) {
                c.hold(c.call(lock.within(outer)::acquire, lock.within(outer)::acquireAsync));
            }
        });
    }

    private void leases() {
        add("extend and confirm", c -> {
            try (Lease lease = c.client.lock(c.key).acquire()) {
                c.call(() -> lease.extend(null), () -> lease.extendAsync(null));
                c.run(lease::confirm, lease::confirmAsync);
                c.call(() -> lease.awaitLost(Duration.ofMillis(1)));
                lease.ensureHeld();
            }
        });
        add("wanted", c -> {
            try (Lease lease = c.client.lock(c.key).acquire()) {
                CompletableFuture<Void> waiter = c.shared.rival.lock(c.key).callAsync(_ -> CompletableFuture.completedFuture(null));
                try {
                    c.run(() -> assertTrue(lease.awaitWanted(DAY)), lease::wanted);
                } finally {
                    waiter.cancel(false);
                }
            }
        });
        add("downgrade", c -> {
            try (Lease writer = c.client.rwLock(c.key).write().acquire()) {
                c.hold(c.call(writer::downgrade, writer::downgradeAsync));
            }
        });
        add("export", c -> {
            String text;
            try (Lease lease = c.client.lock(c.key).acquire()) {
                text = c.call(lease::export, lease::exportAsync);
            } catch (CancellationException nobodyHasTheString) {
                // The lock is left to its TTL.
                c.shared.rival.breakLock(c.key);
                throw nobodyHasTheString;
            }
            c.shared.rival.adoptAsync(text).join().close();
        });
        add("adopt", c -> {
            String text = c.shared.rival.lock(c.key).acquireAsync().join().export();
            Lease lease;
            try {
                lease = c.call(() -> c.client.adopt(text), () -> c.client.adoptAsync(text));
            } catch (CancelledException | CancellationException cancelled) {
                // Either the string is still good, or the cancelled call must release the lock.
                c.shared.rival.adoptAsync(text).thenAccept(Lease::close).handle((closed, error) -> error).join();
                throw cancelled;
            }
            c.hold(lease);
        });
        add("breakLock", c -> {
            Lease lease = c.shared.rival.lock(c.key + c.shared.kept.size()).acquireAsync().join();
            c.shared.kept.add(lease);
            try {
                c.call(() -> c.client.breakLock(lease.name()), () -> c.client.breakLockAsync(lease.name()));
                assertThrows(LockLostException.class, lease::close);
            } finally {
                lease.releaseAsync().exceptionally(lost -> false).join();
            }
        });
        add("close", c -> {
            try (Client own = c.shared.connect.get()) {
                own.lock(c.key).run(lease -> c.work());
                c.run(() -> own.close(DAY), () -> own.closeAsync(DAY));
            }
        });
        addBlocking("close with a lease", c -> {
            Lease lease;
            try (Client own = c.shared.connect.get()) {
                lease = own.lock(c.key).acquire();
                c.shared.kept.add(lease);
                c.step();
            }
            // The lock stays taken until its holder has finished.
            assertThrows(LockLostException.class, lease::close);
        });
    }

    private void elections() {
        add("campaign", c -> {
            Election election = c.client.election(c.busy(c.key));
            c.hold(c.call(election::campaign, election::campaignAsync));
        });
        add("election, call", c -> {
            Election election = c.client.election(c.busy(c.key));
            c.call(() -> election.call(term -> c.work()), () -> election.callAsync(term -> c.workAsync()));
        });
        addBlocking("election, run", c -> c.client.election(c.key).run(term -> c.work()));
        add("leader", c -> {
            Election election = c.client.election(c.key);
            c.call(election::leader, election::leaderAsync);
            LeaderWatch watch = election.watch();
            c.call(watch::next, watch::nextAsync);
        });
    }

    private static ScheduledJob scheduled(Caller c) {
        // Without the default wait of one period, a lease that is left behind fails the case instead of hanging it.
        return c.client.scheduled(c.key).every(DAY).waitTime(InterruptTableTest.HANG_LIMIT).build().at(TICK);
    }

    private void jobs() {
        add("runOnce, call", Writes.ONCE, c -> {
            RunOnce job = c.client.runOnce(c.key, DAY);
            c.call(() -> job.call(lease -> c.job()), () -> job.callAsync(lease -> c.jobAsync()));
        });
        addBlocking("runOnce, run and callBytes", c -> {
            RunOnce job = c.client.runOnce(c.key, Duration.ZERO);
            job.run(lease -> c.work());
            job.callBytes(lease -> c.work().getBytes(UTF_8));
        });
        add("runOnce, begin and finish", Writes.ONCE, c -> {
            RunOnce job = c.client.runOnce(c.key, DAY);
            if (c.call(job::begin, job::beginAsync) instanceof RunOnce.Started started) {
                try (Lease lease = started.lease()) {
                    byte[] result = c.job().getBytes(UTF_8);
                    c.run(() -> job.finish(lease, result), () -> job.finishAsync(lease, result));
                }
            }
        });
        add("runOnce, result and forget", c -> {
            RunOnce job = c.client.runOnce(c.key, DAY);
            c.call(job::result, job::resultAsync);
            c.run(job::forget, job::forgetAsync);
        });
        add("scheduled, run", Writes.ONCE, c -> {
            ScheduledJob job = scheduled(c);
            c.call(() -> job.run(run -> c.job()), () -> job.runAsync(run -> c.jobAsync()));
        });
        add("scheduled, begin and succeed", Writes.ONCE, c -> {
            ScheduledJob job = scheduled(c);
            if (c.call(job::begin, job::beginAsync) instanceof JobRun run) {
                try (Lease lease = run.lease()) {
                    lease.ensureHeld();
                    c.job();
                    c.run(run::succeed, run::succeedAsync);
                }
            }
        });
        add("scheduled, fail", c -> {
            JobRun run = (JobRun) scheduled(c).begin();
            try (Lease lease = run.lease()) {
                lease.ensureHeld();
                c.run(() -> run.fail(new Exception()), () -> run.failAsync(new Exception()));
            }
        });
        add("scheduled, record and forget", c -> {
            ScheduledJob job = scheduled(c);
            c.call(job::record, job::recordAsync);
            c.run(job::forget, job::forgetAsync);
        });
    }

    private void inspection() {
        add("inspection", c -> {
            Client client = c.client;
            Semaphore semaphore = client.semaphore(c.key, 2);
            c.call(() -> client.inspect(c.key), () -> client.inspectAsync(c.key));
            c.call(() -> client.status(c.key), () -> client.statusAsync(c.key));
            c.call(() -> client.names(c.key), () -> client.namesAsync(c.key));
            c.call(() -> client.jobRecord(c.key), () -> client.jobRecordAsync(c.key));
            c.call(() -> client.jobMetrics(List.of(c.key)), () -> client.jobMetricsAsync(List.of(c.key)));
            c.call(semaphore::available, semaphore::availableAsync);
            c.call(semaphore::holders, semaphore::holdersAsync);
        });
        add("ping", c -> {
            c.call(c.client::ping, () -> c.client.pingAsync(null));
            c.call(() -> c.client.ping(DAY), () -> c.client.pingAsync(DAY));
        });
    }

    private static RateLimit limit(Client client, String key) {
        return client.rateLimit(key, Rate.of(100, DAY));
    }

    private void rateLimits() {
        Count taken = shared -> 100 - limit(shared.rival, shared.key).peek().remaining();
        add("take", Writes.EACH_RUN_EVEN_IF_INTERRUPTED, taken, c -> {
            RateLimit limit = limit(c.client, c.key);
            assertTrue(c.call(() -> limit.take(1), () -> limit.takeAsync(1)).allowed());
        });
        add("rate limit, acquire", Writes.EACH_RUN_EVEN_IF_INTERRUPTED, taken, c -> {
            RateLimit limit = limit(c.client, c.key);
            c.call(() -> limit.acquire(1), () -> limit.acquireAsync(1, null));
        });
        add("giveBack", Writes.EACH_RUN, taken, c -> {
            RateLimit limit = limit(c.client, c.key);
            limit(c.shared.rival, c.key).takeAsync(3).join();
            c.run(() -> limit.giveBack(2), () -> limit.giveBackAsync(2));
        });
        add("rate limit, wait", c -> {
            Rate rate = Rate.of(2, Duration.ofMillis(10));
            for (RateLimit limit : List.of(c.client.rateLimit(c.key, rate), c.client.rateLimit(c.key, rate.batch(2)))) {
                c.call(() -> limit.acquire(2, DAY), () -> limit.acquireAsync(2, DAY));
            }
        });
        add("rate limit, peek and reset", c -> {
            RateLimit limit = limit(c.client, c.key);
            c.call(limit::peek, limit::peekAsync);
            c.run(limit::reset, limit::resetAsync);
        });
    }

    private interface Update {
        void run(Caller caller, Atomic atomic, String counter) throws Exception;
    }

    private void addUpdate(String name, Writes writes, Update update) {
        add(name, writes, c -> update.run(c, c.client.atomic(), c.key + "n"));
    }

    private interface Swap {
        boolean run(Caller caller, Atomic atomic, String counter, String expected, String value) throws Exception;
    }

    /** A cancelled swap may still be on its way, so a run tries again. One that reports a failure but has written then writes twice. */
    private void addSwap(String name, Swap swap) {
        addUpdate(name, Writes.EACH_RUN, (c, atomic, n) -> {
            long old;
            do {
                old = c.shared.read("n");
            } while (!swap.run(c, atomic, n, Long.toString(old), Long.toString(old + 1)));
        });
    }

    /** The counters {@code n} and {@code stock} start as 0 and 9. */
    private static long moved(Caller.Case shared) {
        String[] both = shared.testbed.ask("cmd 0 MGET %1$sn %1$sstock".formatted(shared.key)).replaceAll("[^0-9,]", "").split(",", -1);
        assertEquals(9, Long.parseLong(both[0]) + Long.parseLong(both[1]), "the sum of both counters");
        return Long.parseLong(both[0]);
    }

    private void atomicUpdates() {
        addSwap("compareAndSet", (c, atomic, n, old, next) ->
                c.call(() -> atomic.compareAndSet(n, old, next), () -> atomic.compareAndSetAsync(n, old, next, null)));
        addSwap("compareAndSet with a TTL", (c, atomic, n, old, next) ->
                c.call(() -> atomic.compareAndSet(n, old, next, DAY), () -> atomic.compareAndSetAsync(n, old, next, DAY)));
        addSwap("compareAndSet of bytes", (c, atomic, n, old, next) -> c.call(
                () -> atomic.compareAndSet(n, old.getBytes(UTF_8), next.getBytes(UTF_8), null),
                () -> atomic.compareAndSetAsync(n, old.getBytes(UTF_8), next.getBytes(UTF_8), null)));
        addUpdate("increment", Writes.EACH_RUN, (c, atomic, n) ->
                c.call(() -> atomic.incrementIfAtMost(n, 1, 9), () -> atomic.incrementIfAtMostAsync(n, 1, 9)));
        addUpdate("increment with a start", Writes.EACH_RUN, (c, atomic, n) ->
                c.call(() -> atomic.incrementIfAtMost(n, 1, 9, 0, DAY), () -> atomic.incrementIfAtMostAsync(n, 1, 9, 0, DAY)));
        Count sold = shared -> 9 - shared.read("stock");
        add("decrement", Writes.EACH_RUN, sold, c -> c.call(() -> c.client.atomic().decrementIfAtLeast(c.key + "stock", 1),
                () -> c.client.atomic().decrementIfAtLeastAsync(c.key + "stock", 1, 0)));
        add("decrement with a floor", Writes.EACH_RUN, sold, c -> c.call(() -> c.client.atomic().decrementIfAtLeast(c.key + "stock", 1, 1),
                () -> c.client.atomic().decrementIfAtLeastAsync(c.key + "stock", 1, 1)));
        add("decrement with a start", Writes.EACH_RUN, sold, c -> c.call(() -> c.client.atomic().decrementIfAtLeast(c.key + "stock", 1, 0, 9, DAY),
                () -> c.client.atomic().decrementIfAtLeastAsync(c.key + "stock", 1, 0, 9, DAY)));
        add("transfer", Writes.EACH_RUN, Operations::moved, c -> c.call(() -> c.client.atomic().transfer(c.key + "stock", c.key + "n", 1),
                () -> c.client.atomic().transferAsync(c.key + "stock", c.key + "n", 1)));
        addUpdate("eval", Writes.EACH_RUN, (c, atomic, n) -> c.call(() -> atomic.eval(List.of(n), INCR), () -> atomic.evalAsync(List.of(n), INCR)));
        addUpdate("fencedUpdate", Writes.EACH_RUN, (c, atomic, n) ->
                c.call(() -> atomic.fencedUpdate(List.of(n), 1, INCR), () -> atomic.fencedUpdateAsync(List.of(n), 1, INCR)));
        add("fencedGet", c -> assertEquals("9", c.call(() -> c.client.atomic().fencedGet(c.key + "stock", 1),
                () -> c.client.atomic().fencedGetAsync(c.key + "stock", 1)).orElseThrow().text()));
        addUpdate("fencedSet", Writes.ONCE, (c, atomic, n) -> {
            byte[] one = {'1'};
            c.run(() -> atomic.fencedSet(n, "1", 1), () -> atomic.fencedSetAsync(n, "1", 1, null));
            c.run(() -> atomic.fencedSet(n, "1", 1, DAY), () -> atomic.fencedSetAsync(n, "1", 1, DAY));
            c.run(() -> atomic.fencedSet(n, one, 1, null), () -> atomic.fencedSetAsync(n, one, 1, null));
        });
        add("replace", Writes.ONCE, shared -> {
            long length = Long.parseLong(shared.testbed.ask("cmd 0 LLEN " + shared.key));
            assertEquals(0, length % ITEMS, "the list is incomplete");
            return length / ITEMS;
        }, c -> {
            Replacement list = c.client.atomic().replace(c.key, Replacement.Kind.LIST).progress(size -> c.step());
            c.call(() -> list.with(Collections.nCopies(ITEMS, 1)), () -> list.withAsync(Collections.nCopies(ITEMS, 1)));
        });
    }

    /** The first attempt has a conflict, so that the retry is covered too. If it also {@code fails}, that conflict explains its error. */
    private static void move(Caller c, Transaction.Attempt tx, String stock, String n, boolean fails) {
        tx.queue("SET", c.key + "stock", Long.parseLong(stock) - 1);
        if (tx.attempt() == 1) {
            c.shared.testbed.ask("cmd 0 INCRBY " + c.key + "stock 0");
            if (fails) {
                throw new IllegalStateException("the values are inconsistent");
            }
        }
        tx.queue("SET", c.key + "n", Long.parseLong(n) + 1);
    }

    private void transactions() {
        for (boolean fails : new boolean[] {false, true}) {
            add(fails ? "transaction whose body fails" : "transaction", Writes.EACH_RUN, Operations::moved, c -> {
                Transaction transaction = c.client.atomic().transaction(List.of(c.key + "stock")).waitTime(InterruptTableTest.HANG_LIMIT);
                c.run(() -> transaction.run(tx -> {
                    move(c, tx, tx.get(c.key + "stock").orElseThrow(), tx.read("GET", c.key + "n").text(), fails);
                    c.work();
                }), () -> transaction.callAsync(tx -> tx.getAsync(c.key + "stock").thenCompose(stock -> tx.readAsync("GET", c.key + "n")
                        .thenAccept(n -> move(c, tx, stock.orElseThrow(), n.text(), fails))).thenCompose(moved -> c.workAsync())));
            });
        }
        addBlocking("transaction without writes", c -> c.client.atomic().transaction(List.of(c.key)).call(tx -> tx.get(c.key + "n")));
    }

    private interface Sale {
        void run(Caller caller, Lease lease) throws Exception;
    }

    private void addSale(String name, Sale sale) {
        Count sales = shared -> {
            assertTrue(shared.database().getAutoCommit(), "a transaction is still open");
            try (Statement statement = shared.database().createStatement(); ResultSet rows = statement.executeQuery("PRAGMA user_version")) {
                assertTrue(rows.next());
                return rows.getLong(1);
            }
        };
        all.add(new Operation(name, false, Writes.EACH_RUN, sales, c -> {
            Sql.createFenceTable(c.shared.database());
            c.client.lock(c.key).run(lease -> sale.run(c, lease));
        }));
    }

    /** SQLite's {@code user_version} is a counter that a rollback restores. */
    private static String sell(Caller c, Connection connection) throws SQLException, InterruptedException {
        try (Statement statement = connection.createStatement()) {
            long sold;
            try (ResultSet rows = statement.executeQuery("PRAGMA user_version")) {
                assertTrue(rows.next());
                sold = rows.getLong(1);
            }
            statement.execute("PRAGMA user_version = " + (sold + 1));
        }
        return c.work();
    }

    private void sql() {
        addSale("fencedTransaction", (c, lease) -> Sql.fencedTransaction(c.connection(), lease).run(connection -> sell(c, connection)));
        addSale("fencedTransaction from a pool", (c, lease) -> Sql.fencedTransaction(c.pool(), lease).call(connection -> sell(c, connection)));
        addSale("claimFence", (c, lease) -> {
            Connection connection = c.connection();
            connection.setAutoCommit(false);
            try {
                Sql.claimFence(connection, lease);
                Sql.claimFence(connection, lease, DAY, null);
                Sql.canReleaseAfterClaim(connection, lease);
                Sql.claimFenceAndRelease(connection, lease, null, null);
                sell(c, connection);
                connection.commit();
                Sql.recordOutcome(lease, TransactionOutcome.COMMITTED);
            } finally {
                connection.rollback();
                connection.setAutoCommit(true);
            }
        });
        addBlocking("fence table", c -> {
            Sql.createFenceTable(c.pool());
            Sql.pruneFences(c.pool(), null);
            Sql.pruneFences(c.connection(), null);
        });
    }
}
