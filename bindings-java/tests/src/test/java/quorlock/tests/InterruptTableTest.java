package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.TestFactory;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.Stats;
import quorlock.testbed.Testbed;
import quorlock.tests.Interrupter.Moment;
import quorlock.tests.Operations.Operation;
import quorlock.tests.Operations.Writes;

/**
 * Interrupts each operation, or cancels its future, at its 1st, 2nd, … step, until it runs to its end. Afterwards the operation must
 * succeed from the same client and another, nothing may be written twice, and no lease or connection may be left.
 *
 * <p>Each case has a new client and an empty script cache, so the steps include the login, and a later call can overtake a script.
 */
class InterruptTableTest {
    /** No lease expires in this time, so one that is left behind fails its case. */
    static final Duration HANG_LIMIT = Duration.ofSeconds(60);

    private static final Set<String> QUICK_OPERATIONS = Set.of("busy lock, acquire", "election, call", "eval", "transaction");
    private static final Set<Moment> QUICK_MOMENTS = Set.of(Moment.WORKING, Moment.ANSWERED);

    private final Testbed testbed = new Testbed();
    private final String url = testbed.ask("servers 1");
    private final Client rival = connect(url);
    private int runs;
    private int cases;

    @AfterEach
    void stop() {
        System.out.println("interrupt table: " + cases + " cases");
        rival.close();
        testbed.close();
    }

    @TestFactory
    List<DynamicTest> theMainOperations() {
        return table(true);
    }

    @TestFactory
    @Tag("slow")
    List<DynamicTest> theRest() {
        return table(false);
    }

    private static Client connect(String url) {
        return Client.builder(url).ttl(ServerTest.TTL).waitTime(HANG_LIMIT).serverTimeout(HANG_LIMIT).build();
    }

    private List<DynamicTest> table(boolean isQuick) {
        List<DynamicTest> tests = new ArrayList<>();
        for (Operation operation : Operations.all()) {
            for (Moment moment : Moment.values()) {
                if (isQuick == (QUICK_OPERATIONS.contains(operation.name()) && QUICK_MOMENTS.contains(moment))) {
                    for (boolean isAsync : operation.hasAsync() ? List.of(false, true) : List.of(false)) {
                        String name = operation.name() + (isAsync ? ", async, " : ", ") + moment;
                        tests.add(DynamicTest.dynamicTest(name, () -> sweep(name, operation, isAsync, moment)));
                    }
                }
            }
        }
        return tests;
    }

    private void sweep(String name, Operation operation, boolean isAsync, Moment moment) {
        testbed.ask("flush 0");
        List<AssertionError> failures = new ArrayList<>();
        for (int step = 1; ; step++) {
            Interrupter interrupter = new Interrupter(moment, step);
            try {
                check(operation, isAsync, interrupter);
            } catch (Exception | AssertionError failure) {
                failures.add(new AssertionError(name + " " + step + ": " + failure, failure));
            }
            if (!interrupter.hasInterrupted()) {
                break;
            }
            cases++;
        }
        if (!failures.isEmpty()) {
            failures.stream().skip(1).forEach(failures.get(0)::addSuppressed);
            throw failures.get(0);
        }
    }

    private void check(Operation operation, boolean isAsync, Interrupter interrupter) throws Exception {
        String key = "case" + ++runs + "/";
        testbed.ask("cmd 0 MSET %1$sn 0 %1$sstock 9".formatted(key));
        testbed.ask("cmd 0 SCRIPT FLUSH");
        try (SteppingProxy proxy = new SteppingProxy(url, interrupter::reach);
                Caller.Case shared = new Caller.Case(testbed, rival, () -> connect(proxy.url()), key, isAsync, interrupter)) {
            Set<Long> writes;
            try (Client client = shared.connect.get()) {
                boolean hasReturned = runInterrupted(operation, client, shared);
                // This fails if a write is incomplete.
                count(operation, shared);
                for (Client each : List.of(client, rival)) {
                    try (Caller caller = new Caller(each, shared)) {
                        operation.program().run(caller);
                    }
                }
                until("no lease or waiter is left", () -> isIdle(client.stats()) && rival.names(key).isEmpty());
                until("no transaction is open", () -> !proxy.hasOpenTransaction());
                until("no temporary key is left", () -> testbed.ask("cmd 0 KEYS *" + key + "*shadow*").equals("[]"));
                writes = allowedWrites(operation.writes(), hasReturned, isAsync);
                until("the data shows " + writes + " writes", () -> writes.contains(count(operation, shared)));
                assertEquals(0, client.stats().abandoned(), "abandoned leases");
            }
            until("no connection is left", () -> !proxy.hasConnection());
            assertEquals(0, shared.borrowed.get(), "borrowed JDBC connections");
            assertTrue(writes.contains(count(operation, shared)), "a write has arrived late");
        }
    }

    /** Returns whether the operation has run to its end. */
    private static boolean runInterrupted(Operation operation, Client client, Caller.Case shared) throws Exception {
        return new Worker<>(() -> {
            Exception error = null;
            try (Caller caller = new Caller(client, shared)) {
                shared.interrupter.start();
                try {
                    operation.program().run(caller);
                } catch (CancelledException | CancellationException | InterruptedException reaction) {
                    error = reaction;
                    shared.kept.add(reaction);
                } finally {
                    shared.interrupter.stop();
                }
            }
            boolean isPending = Thread.interrupted();
            assertEquals(shared.interrupter.hasInterrupted(), isPending || error instanceof InterruptedException, "the interrupt is kept");
            assertFalse(error != null && !shared.interrupter.hasInterrupted(), "it was cancelled without an interrupt");
            return error == null;
        }).result.get(2 * HANG_LIMIT.toSeconds(), TimeUnit.SECONDS);
    }

    private static boolean isIdle(Stats stats) {
        return stats.holding() == 0 && stats.waiting() == 0;
    }

    /** Two runs have followed the interrupted one. */
    private static Set<Long> allowedWrites(Writes writes, boolean hasReturned, boolean isAsync) {
        return switch (writes) {
            case NOTHING -> Set.of(0L);
            case ONCE -> Set.of(1L);
            case EACH_RUN -> hasReturned ? Set.of(3L) : isAsync ? Set.of(2L, 3L) : Set.of(2L);
            case EACH_RUN_EVEN_IF_INTERRUPTED -> hasReturned ? Set.of(3L) : Set.of(2L, 3L);
        };
    }

    private static long count(Operation operation, Caller.Case shared) {
        try {
            return operation.count().of(shared);
        } catch (Exception error) {
            throw new AssertionError(error);
        }
    }
}
