package quorlock.tests;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import javax.sql.DataSource;
import quorlock.Client;
import quorlock.Lease;
import quorlock.testbed.Await;
import quorlock.testbed.Testbed;

/** What one run of an {@linkplain Operations operation} works with. */
final class Caller implements AutoCloseable {
    final Client client;
    final Case shared;
    final String key;

    private final List<Worker<?>> rivals = new ArrayList<>();
    private volatile boolean hasEnded;

    interface Step {
        void run() throws Exception;
    }

    /** What the runs of one case share. {@code rival} is not interrupted, and does not pass the proxy. */
    static final class Case implements AutoCloseable {
        final Testbed testbed;
        final Client rival;
        final Supplier<Client> connect;
        final String key;
        final boolean isAsync;
        final Interrupter interrupter;
        final AtomicInteger borrowed = new AtomicInteger();

        /** An error tracker keeps these alive, so no clean-up may wait for the garbage collector. */
        final List<Object> kept = new ArrayList<>();

        private Connection database;

        Case(Testbed testbed, Client rival, Supplier<Client> connect, String key, boolean isAsync, Interrupter interrupter) {
            this.testbed = testbed;
            this.rival = rival;
            this.connect = connect;
            this.key = key;
            this.isAsync = isAsync;
            this.interrupter = interrupter;
        }

        /** Reads the counter {@code key + suffix}. It is 0 if it does not exist. */
        long read(String suffix) {
            return Long.parseLong(testbed.ask("cmd 0 GET " + key + suffix).replace("\"", "").replace("null", "0"));
        }

        Connection database() throws SQLException {
            if (database == null) {
                database = DriverManager.getConnection("jdbc:sqlite::memory:");
            }
            return database;
        }

        @Override
        public void close() throws SQLException {
            if (database != null) {
                database.close();
            }
        }
    }

    Caller(Client client, Case shared) {
        this.client = client;
        this.shared = shared;
        this.key = shared.key;
    }

    /** Makes one of a call's two forms. An interrupt cancels the future, and stays pending for the later calls, as it does with the blocking form. */
    <T> T call(Callable<T> blocking, Supplier<CompletableFuture<T>> async) throws Exception {
        step();
        if (!shared.isAsync) {
            return blocking.call();
        }
        CompletableFuture<T> future = async.get();
        shared.kept.add(future);
        try {
            return future.get();
        } catch (ExecutionException failure) {
            throw failure.getCause() instanceof Exception cause ? cause : failure;
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            if (future.cancel(false)) {
                throw new CancellationException();
            }
            return future.join();
        }
    }

    void run(Step blocking, Supplier<CompletableFuture<?>> async) throws Exception {
        call(() -> {
            blocking.run();
            return null;
        }, () -> async.get().thenApply(result -> null));
    }

    /** For a call that has no asynchronous form. */
    <T> T call(Callable<T> blocking) throws Exception {
        step();
        return blocking.call();
    }

    void step() {
        shared.interrupter.reach(Interrupter.Moment.WORKING);
    }

    /** A body, which reacts to an interrupt as {@code Thread.sleep} does. */
    String work() throws InterruptedException {
        step();
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        return "done";
    }

    CompletableFuture<String> workAsync() {
        step();
        return CompletableFuture.completedFuture("done");
    }

    /** A job's body, which counts its successes. */
    String job() throws InterruptedException {
        return succeed(work());
    }

    CompletableFuture<String> jobAsync() {
        return workAsync().thenApply(this::succeed);
    }

    private String succeed(String result) {
        shared.testbed.ask("cmd 0 INCR " + key + "n");
        return result;
    }

    void hold(Lease lease) throws Exception {
        try (lease) {
            work();
            call(lease::release, lease::releaseAsync);
        }
    }

    /** Lets the rival hold the lock until somebody waits for it, or this run has ended. */
    String busy(String name) {
        Lease held = shared.rival.lock(name).acquire();
        rivals.add(new Worker<>(() -> {
            Await.until("somebody waits", () -> hasEnded || shared.rival.inspect(name).waiters() > 0);
            return held.release();
        }));
        return name;
    }

    /** Returns the case's database, in which each statement is a step. */
    Connection connection() throws SQLException {
        Connection database = shared.database();
        return proxy(Connection.class, (self, method, arguments) -> {
            if (method.getName().equals("close")) {
                return shared.borrowed.decrementAndGet();
            }
            if (method.getName().matches("createStatement|prepareStatement|commit|rollback")) {
                step();
            }
            try {
                return method.invoke(database, arguments);
            } catch (InvocationTargetException failure) {
                throw failure.getCause();
            }
        });
    }

    DataSource pool() {
        return proxy(DataSource.class, (self, getConnection, arguments) -> {
            shared.borrowed.incrementAndGet();
            return connection();
        });
    }

    static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(Caller.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    @Override
    public void close() {
        hasEnded = true;
        rivals.forEach(rival -> rival.result.join());
    }
}
