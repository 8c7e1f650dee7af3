package quorlock.tests;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.LongConsumer;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.function.ThrowingConsumer;
import quorlock.Client;
import quorlock.Election;
import quorlock.FencedTransaction;
import quorlock.JobRun;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockLostException;
import quorlock.Lookup;
import quorlock.QuorlockException;
import quorlock.Rate;
import quorlock.RateLimit;
import quorlock.Replacement;
import quorlock.RunOnce;
import quorlock.ScheduledJob;
import quorlock.Sql;
import quorlock.Transaction;

/**
 * Uses each handle after each way in which its scope can end, through every public method that it has or is an argument of. A use must
 * fail with an error that names the end, or be {@linkplain Operations#LOCAL local}, or be listed as harmless. None may change any data.
 */
class EndedHandleTableTest extends ServerTest {
    /** A second clean-up does nothing, and a wait for the end is over at once. */
    private static final Set<String> HARMLESS = Operations.methods("""
            Client close closeAsync
            Lease awaitLost awaitWanted close release releaseAsync wanted
            Sql recordOutcome
            """);

    /** A closed client's lock stays taken until one of these shows that its work is over. */
    private static final Set<String> ENDS_THE_WORK = Operations.methods("""
            Lease close release releaseAsync
            RunOnce finish finishAsync
            """);

    private static final String ENDED_LEASE = "(Closed|InvalidArgument)Exception: .*(released|exported|downgraded)|LockLostException";
    private static final String ENDED_ATTEMPT = "InvalidArgumentException: .*has ended";

    private final List<Lease> successors = new ArrayList<>();
    private Connection database;

    /** The client of the case's handle. */
    private Client owner;

    private Lease ownersLease;
    private RateLimit ownersLimit;
    private String name;
    private int cases;
    private int strings;

    /** Ends a handle, and passes it to {@code use}. */
    private interface Scope<T> {
        void end(ThrowingConsumer<T> use) throws Throwable;
    }

    /** Runs {@code body} in a handle's scope. */
    private interface Block<T> {
        void run(Consumer<T> body) throws Exception;
    }

    private record Ending<T>(String name, Scope<T> scope) {}

    @BeforeEach
    void connect() throws SQLException {
        // These slow tests have no short TTL, so they can allow for a busy machine too.
        client.close();
        other.close();
        client = patientClient();
        other = patientClient();
        database = DriverManager.getConnection("jdbc:sqlite::memory:");
        Sql.createFenceTable(database);
    }

    private Client patientClient() {
        return Client.builder(url).ttl(TTL).serverTimeout(Duration.ofMinutes(1)).build();
    }

    @AfterEach
    void disconnect() throws SQLException {
        System.out.println("table of ended handles: " + cases + " cases");
        database.close();
    }

    private static <T> Ending<T> after(String name, Block<T> block) {
        return new Ending<>(name, use -> {
            List<T> kept = new ArrayList<>();
            block.run(kept::add);
            use.accept(kept.get(0));
        });
    }

    private static <T> Ending<T> afterFailure(String name, Block<T> block) {
        return after(name, keep -> assertThrows(ArithmeticException.class, () -> block.run(handle -> {
            keep.accept(handle);
            throw new ArithmeticException();
        })));
    }

    private Ending<Lease> lease(String how, Function<String, Lock> lock, ThrowingConsumer<Lease> end) {
        return new Ending<>(how, use -> {
            Lease lease = lock.apply(name).acquire();
            end.accept(lease);
            use.accept(lease);
        });
    }

    private RunOnce job(Client of) {
        return of.runOnce(name, TTL);
    }

    private ScheduledJob scheduled(Client of) {
        return of.scheduled(name).every(TTL).build();
    }

    @TestFactory
    Stream<DynamicTest> aLease() throws Exception {
        return table(Lease.class, List.of(
                lease("release", client::lock, Lease::release),
                lease("export", client::lock, Lease::export),
                lease("a loss", client::lock, this::loseToOther)), ENDED_LEASE);
    }

    @TestFactory
    @Tag("slow")
    Stream<DynamicTest> aLeaseAfterItsOtherEnds() throws Exception {
        List<Ending<Lease>> endings = List.of(
                lease("releaseAsync", client::lock, lease -> lease.releaseAsync().join()),
                lease("a multi-lock's release", key -> client.lockAll(List.of(key, key + "/2")), Lease::close),
                lease("a permit's release", key -> client.semaphore(key, 1).permit(), Lease::close),
                lease("adoption", client::lock, lease -> other.adopt(lease.export())),
                lease("downgrade", key -> client.rwLock(key).write(), Lease::downgrade),
                lease("a loss and close", client::lock, lease -> {
                    loseToOther(lease);
                    assertThrows(LockLostException.class, lease::close);
                }),
                lease("a nested level's release", key -> client.lock(key).within(client.lock(key).acquire()), Lease::close),
                after("run", body -> client.lock(name).run(body::accept)),
                afterFailure("a failed run", body -> client.lock(name).run(body::accept)),
                after("callAsync", body -> client.lock(name).callAsync(it -> completedFuture(it).thenAccept(body)).join()),
                after("a term", body -> client.election(name).run(body::accept)),
                after("a run-once job", body -> job(client).run(body::accept)),
                afterFailure("a failed run-once job", body -> job(client).run(body::accept)),
                after("a tick", body -> scheduled(client).run(run -> body.accept(run.lease()))),
                new Ending<>("its client's close", use -> {
                    openOwner();
                    owner.close();
                    use.accept(ownersLease);
                }));
        return table(Lease.class, endings, ENDED_LEASE + "|ClosedException: .*client");
    }

    private void loseToOther(Lease lease) {
        lose(lease);
        successors.add(other.lock(name).acquire());
    }

    @TestFactory
    Stream<DynamicTest> aJobsRun() throws Exception {
        Function<ThrowingConsumer<JobRun>, Scope<JobRun>> begun = end -> use -> {
            JobRun run = (JobRun) scheduled(client).begin();
            end.accept(run);
            use.accept(run);
        };
        return table(JobRun.class, List.of(
                after("run", body -> scheduled(client).run(body::accept)),
                afterFailure("a failed run", body -> scheduled(client).run(body::accept)),
                after("runAsync", body -> scheduled(client).runAsync(it -> completedFuture(it).thenAccept(body)).join()),
                new Ending<>("succeed", begun.apply(JobRun::succeed)),
                new Ending<>("fail", begun.apply(run -> run.fail(new IOException()))),
                new Ending<>("its lease's release", begun.apply(run -> run.lease().close())),
                new Ending<>("its lease's loss", begun.apply(run -> loseToOther(run.lease())))), ENDED_LEASE);
    }

    private Transaction transaction() {
        return client.atomic().transaction(List.of(name)).waitTime(TTL);
    }

    /** The use comes during the second attempt, which then commits. */
    private Scope<Transaction.Attempt> retry(boolean fails) {
        return use -> {
            List<Transaction.Attempt> kept = new ArrayList<>();
            transaction().run(tx -> {
                kept.add(tx);
                if (tx.attempt() == 1) {
                    tx.get(name);
                    testbed.ask("cmd 0 SET " + name + " changed");
                    tx.get(name + "2");
                    tx.queue("SET", name + "written", 1);
                    if (fails) {
                        throw new IOException();
                    }
                } else {
                    try {
                        use.accept(kept.get(0));
                    } catch (Throwable failure) {
                        throw new AssertionError(failure.getMessage(), failure);
                    }
                }
            });
            assertEquals(2, kept.size());
        };
    }

    @TestFactory
    Stream<DynamicTest> aTransactionsAttempt() throws Exception {
        return table(Transaction.Attempt.class, List.of(
                after("run", body -> transaction().run(body::accept)),
                afterFailure("a failed run", body -> transaction().run(body::accept)),
                after("callAsync", body -> transaction().callAsync(it -> completedFuture(it).thenAccept(body)).join()),
                new Ending<>("a conflict", retry(false)),
                new Ending<>("a failure and a conflict", retry(true)),
                new Ending<>("a cancellation", use -> {
                    CompletableFuture<Transaction.Attempt> started = new CompletableFuture<>();
                    CompletableFuture<String> work = new CompletableFuture<>();
                    CompletableFuture<String> result = transaction().callAsync(tx -> {
                        tx.queue("SET", name + "written", 1);
                        started.complete(tx);
                        return work;
                    });
                    Transaction.Attempt attempt = started.join();
                    assertTrue(result.cancel(false));
                    use.accept(attempt);
                    work.complete("done");
                    // The client's next transaction on this key needs the turn.
                    transaction().run(tx -> {});
                })), ENDED_ATTEMPT);
    }

    /** Returns what a program can get from a client before it closes that. */
    private List<Object> objectsOf(Client of) {
        return List.of(of, of.lock(name), of.semaphore(name, 1), of.rwLock(name), of.election(name), of.election(name).watch(), job(of),
                of.scheduled(name).every(TTL), scheduled(of), of.rateLimit(name, Rate.of(9, TTL)), of.atomic(), of.atomic().transaction(List.of(name)),
                of.atomic().replace(name, Replacement.Kind.LIST));
    }

    private <T> T objectOf(Class<T> type) {
        return type.cast(objectsOf(owner).stream().filter(type::isInstance).findFirst().orElseThrow());
    }

    @TestFactory
    @Tag("slow")
    Stream<DynamicTest> aClientAndItsObjects() throws Exception {
        name = "types";
        List<DynamicTest> tests = new ArrayList<>();
        for (Object object : objectsOf(client)) {
            closedTable(object.getClass()).forEach(tests::add);
        }
        return tests.stream();
    }

    private <T> Stream<DynamicTest> closedTable(Class<T> type) throws Exception {
        return table(type, List.of(new Ending<>("close", use -> {
            openOwner();
            T object = objectOf(type);
            owner.close();
            use.accept(object);
        })), "ClosedException: .*client|LockLostException: .*closed");
    }

    private void openOwner() {
        owner = patientClient();
        ownersLease = owner.lock(name).acquire();
        ownersLimit = owner.rateLimit(name + "2", Rate.of(9, TTL));
    }

    private <T> Stream<DynamicTest> table(Class<T> type, List<Ending<T>> endings, String error) throws Exception {
        List<Method> uses = OperationListTest.publicMethods().stream()
                .filter(method -> isCalledOn(method, type) || Arrays.asList(method.getParameterTypes()).contains(type))
                .sorted(Comparator.comparing(Method::toString)).toList();
        assertFalse(uses.isEmpty());
        return endings.stream().flatMap(ending -> uses.stream().map(method -> {
            String parameters = Stream.of(method.getParameterTypes()).map(Class::getSimpleName).collect(Collectors.joining(", ", "(", ")"));
            String title = Operations.nameOf(method) + parameters + " after " + ending.name();
            return DynamicTest.dynamicTest(title, () -> {
                name = "case" + ++cases + ".";
                owner = client;
                ending.scope().end(handle -> check(title, handle, method, error));
                assertEquals("0", testbed.ask("cmd 0 EXISTS " + name + "written"), title);
            });
        }));
    }

    private static boolean isCalledOn(Method method, Class<?> type) {
        return method.getDeclaringClass().isAssignableFrom(type) && !Modifier.isStatic(method.getModifiers());
    }

    private void check(String title, Object handle, Method method, String error) throws Throwable {
        Object target = isCalledOn(method, handle.getClass()) ? handle
                : Modifier.isStatic(method.getModifiers()) ? null : objectOf(method.getDeclaringClass());
        List<Object> arguments = new ArrayList<>();
        for (Class<?> type : method.getParameterTypes()) {
            arguments.add(type.isInstance(handle) && !handle.equals(target) ? handle : argument(type, method));
        }
        String before = data();
        try {
            Object result = invoke(method, target, arguments);
            boolean wasPassedOn = handle instanceof Lease && !handle.equals(target) && result != null;
            if (wasPassedOn) {
                useResult(result);
            }
            String use = Operations.nameOf(method);
            assertTrue(!wasPassedOn && (Operations.LOCAL.contains(use) || HARMLESS.contains(use)), title + " is silent");
        } catch (QuorlockException failure) {
            assertTrue(failure.toString().matches("quorlock\\.(" + error + ").*"), title + ": " + failure);
        }
        if (owner.closed() && ENDS_THE_WORK.contains(Operations.nameOf(method))) {
            until("the lock is free", () -> !testbed.isHeld(name));
            assertFalse(data().contains(":result"), title);
        } else {
            assertEquals(before, data(), title + " has changed the data");
        }
        if (handle instanceof Lease lease) {
            assertFalse(lease.held(), title);
        }
    }

    private Object invoke(Method method, Object target, List<Object> arguments) throws Throwable {
        database.setAutoCommit(!method.getName().startsWith("claimFence"));
        try {
            Object result = method.invoke(target, arguments.toArray());
            // The futures of a lease that was released never complete.
            return result instanceof CompletableFuture<?> future && !method.getName().matches("lost|wanted") ? future.get(1, TimeUnit.MINUTES) : result;
        } catch (InvocationTargetException | ExecutionException failure) {
            throw failure.getCause();
        }
    }

    /** An object that has only stored the lease must fail when it is used. */
    private static void useResult(Object result) throws SQLException {
        if (result instanceof Lock lock) {
            lock.waitTime(Duration.ZERO).acquire().close();
        } else if (result instanceof Election election) {
            election.waitTime(Duration.ZERO).campaign().close();
        } else if (result instanceof RunOnce job) {
            job.waitTime(Duration.ZERO).run(lease -> {});
        } else if (result instanceof ScheduledJob job) {
            job.run(run -> {});
        } else if (result instanceof FencedTransaction transaction) {
            transaction.run(connection -> {});
        }
    }

    /** Returns the case's keys and their values. */
    private String data() {
        String script = "local t = redis.call('KEYS', ARGV[1]) table.sort(t) for i, k in ipairs(t) do t[i] = k .. redis.sha1hex(redis.call('DUMP', k)) end return t";
        return testbed.ask("cmd 0 EVAL \"" + script + "\" 0 *" + name + "*");
    }

    /** Returns an argument with which the method would succeed on a live handle. */
    private Object argument(Class<?> type, Method method) {
        if (method.getName().startsWith("adopt")) {
            return other.lock(name + "exported").acquire().export();
        }
        if (type == Object[].class) {
            return method.getName().equals("queue") ? new Object[] {"SET", name + "written", 1} : new Object[] {"GET", name};
        }
        if (type == Duration.class && method.getDeclaringClass() == Sql.class) {
            return null;
        }
        if (type == Function.class) {
            return (Function<Object, CompletableFuture<Object>>) any -> completedFuture(null);
        }
        if (type == Lookup.class) {
            return (Lookup<Object, RuntimeException>) Optional::empty;
        }
        if (type == Supplier.class) {
            return (Supplier<CompletableFuture<?>>) () -> completedFuture(Optional.empty());
        }
        if (type.isEnum()) {
            return type.getEnumConstants()[0];
        }
        if (type == DataSource.class) {
            return Caller.proxy(DataSource.class, (pool, getConnection, none) -> Caller.proxy(Connection.class, (connection, call, values) ->
                    call.getName().equals("close") ? null : call.invoke(database, values)));
        }
        if (type.isInterface() && type.getPackageName().equals("quorlock")) {
            return Caller.proxy(type, (body, call, values) -> null);
        }
        if (type == String.class) {
            return name + ++strings;
        }
        Object number = Map.<Class<?>, Object>of(long.class, 1L, int.class, 1, boolean.class, true).get(type);
        return number != null ? number : Stream.of(TTL, Instant.now(), new byte[] {1}, List.of(name), Map.of(), new IOException(), database,
                        ownersLease, ownersLimit, Rate.of(9, TTL), (LongConsumer) size -> {})
                .filter(type::isInstance).findFirst().orElseThrow(() -> new AssertionError("add an argument of " + type));
    }
}
