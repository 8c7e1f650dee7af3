package quorlock.tests;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static quorlock.testbed.Await.until;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import quorlock.Body;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.ClosedException;
import quorlock.DeadlockException;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.Lookup;
import quorlock.SharedFailureException;

class GetOrRunTest extends ServerTest {
    private final AtomicReference<String> store = new AtomicReference<>();
    private final AtomicInteger reads = new AtomicInteger();
    private final AtomicInteger runs = new AtomicInteger();

    /** Lets the {@code make} of {@link #holder} continue. */
    private final CountDownLatch proceed = new CountDownLatch(1);

    /** It is killed inside {@code make}, before or after it has stored its value. */
    static final class Crashing {
        private Crashing() {}

        public static void main(String[] args) throws Exception {
            Client.create(args[0]).lock("token").ttl(Duration.ofSeconds(3)).getOrRun(Optional::empty, _ -> {
                Files.writeString(Path.of(args[1]), args[2]);
                System.out.println("making");
                Thread.sleep(Long.MAX_VALUE);
                return "never";
            });
        }
    }

    private Optional<String> read() {
        reads.incrementAndGet();
        return Optional.ofNullable(store.get());
    }

    private String make(Lease lease) {
        lease.ensureHeld();
        store.set("value " + runs.incrementAndGet());
        return store.get();
    }

    private String get(Lock lock) {
        return lock.getOrRun(this::read, this::make);
    }

    private CompletableFuture<String> getAsync(Lock lock) {
        return lock.getOrRunAsync(() -> completedFuture(read()), lease -> completedFuture(make(lease)));
    }

    /** Returns a caller that is inside its {@code make}, and runs {@code rest} after {@link #proceed}. */
    private Worker<String> holder(Body<Lease, String, Exception> rest) {
        CompletableFuture<Lease> begun = new CompletableFuture<>();
        Worker<String> holder = new Worker<>(() -> client.lock("token").getOrRun(this::read, lease -> {
            begun.complete(lease);
            proceed.await();
            return rest.call(lease);
        }));
        CompletableFuture.anyOf(begun, holder.result).join();
        return holder;
    }

    /** Returns a caller that waits in its client's queue. */
    private Worker<String> waiter(Lock lock) {
        Worker<String> waiter = new Worker<>(() -> get(lock));
        until("the caller waits", () -> {
            Object blocker = LockSupport.getBlocker(waiter.thread);
            return blocker != null && blocker.getClass().getName().equals("quorlock.Call");
        });
        // Its call is queued on the executor before this one.
        client.inspect("token");
        return waiter;
    }

    private static Throwable failureOf(Worker<?> worker) {
        return assertThrows(CompletionException.class, worker::join).getCause();
    }

    @Test
    void aHitNeverContactsTheServerAndWorksOnAClosedClient() throws Throwable {
        store.set("stored");
        testbed.ask("cmd 0 CONFIG RESETSTAT");
        assertEquals("stored", get(client.lock("token")));
        assertEquals("stored", joinOrThrow(getAsync(client.lock("token"))));
        assertFalse(testbed.ask("cmd 0 INFO commandstats").matches("(?s).*cmdstat_(hello|eval).*"));
        assertEquals(0, client.stats().attempts());
        client.close();
        assertEquals("stored", get(client.lock("token")));
        assertEquals(3, reads.get());
    }

    @Test
    void manyCallersOfTwoClientsRunMakeOnce() {
        Lease held = other.lock("token").acquire();
        List<CompletableFuture<String>> callers = IntStream.range(0, 40).mapToObj(i -> {
            Lock lock = (i % 2 == 0 ? client : other).lock("token");
            return i % 4 < 2 ? new Worker<>(() -> get(lock)).result : getAsync(lock);
        }).toList();
        until("all have missed", () -> reads.get() == 40);
        testbed.awaitWaiters("token", 2);
        held.close();
        callers.forEach(caller -> assertEquals("value 1", caller.join()));
        assertEquals(1, runs.get());
        assertFalse(testbed.isHeld("token"));
    }

    @Test
    void badArgumentsAreRefusedBeforeRead() {
        Lock lock = client.lock("token");
        Map<String, Lock> invalid = Map.of("name = ", client.lock(""), "ttl = ", lock.ttl(Duration.ofSeconds(-1)),
                "lock = \"a\"", client.lockAll(List.of("a", "b")), "lock = \"s\"", client.semaphore("s", 2).permit(),
                "lock = \"rw\"", client.rwLock("rw").write());
        invalid.forEach((start, bad) -> {
            String message = assertThrows(InvalidArgumentException.class, () -> get(bad)).getMessage();
            assertTrue(message.startsWith(start), message);
            assertEquals(message, assertThrows(InvalidArgumentException.class, () -> joinOrThrow(getAsync(bad))).getMessage());
        });
        assertThrows(InvalidArgumentException.class, () -> lock.getOrRun(this::read, null));
        assertThrows(InvalidArgumentException.class, () -> lock.getOrRun(null, this::make));
        assertThrows(InvalidArgumentException.class, () -> joinOrThrow(lock.getOrRunAsync(() -> completedFuture(read()), null)));
        assertThrows(InvalidArgumentException.class, () -> joinOrThrow(getAsync(lock.reentrant(true))));
        assertEquals(0, reads.get());
    }

    @Test
    @SuppressWarnings("NullOptional")
    void aReadThatReturnsNullIsRefused() {
        Lock lock = client.lock("token");
        assertThrows(InvalidArgumentException.class, () -> lock.getOrRun(() -> null, this::make));
        assertThrows(InvalidArgumentException.class, () -> joinOrThrow(lock.getOrRunAsync(() -> completedFuture(null), _ -> fail())));
        assertEquals(0, runs.get());
    }

    @Test
    void theWaitersOfAFailedMakeGetItsErrorAsTheCause() throws Exception {
        IOException error = new SocketTimeoutException("token=secret");
        Worker<String> holder = holder(_ -> {
            throw error;
        });
        CompletableFuture<String> future = getAsync(client.lock("token"));
        Worker<String> waiter = waiter(client.lock("token"));
        proceed.countDown();
        assertSame(error, failureOf(holder));
        for (Throwable failure : List.of(failureOf(waiter), assertThrows(CompletionException.class, future::join).getCause())) {
            assertSame(error, failure.getCause());
            assertEquals(Optional.of("token"), assertInstanceOf(SharedFailureException.class, failure).lockName());
            assertTrue(failure.getMessage().contains("SocketTimeoutException") && !failure.getMessage().contains("secret"), failure::getMessage);
        }
        assertEquals("value 1", get(client.lock("token")), "a later caller tries again");
    }

    @Test
    void theFailureOfAnAsynchronousMakeIsSharedToo() {
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> holder = client.lock("token").getOrRunAsync(() -> completedFuture(read()), _ -> work);
        until("make runs", () -> work.getNumberOfDependents() > 0);
        Worker<String> waiter = waiter(client.lock("token"));
        IOException error = new IOException();
        work.completeExceptionally(error);
        assertSame(error, assertThrows(IOException.class, () -> joinOrThrow(holder)));
        assertSame(error, assertInstanceOf(SharedFailureException.class, failureOf(waiter)).getCause());
    }

    @Test
    void aWaiterThatFindsTheValueIgnoresTheFailure() throws Exception {
        holder(lease -> {
            make(lease);
            throw new IOException();
        });
        Worker<String> waiter = waiter(client.lock("token"));
        proceed.countDown();
        assertEquals("value 1", waiter.join());
    }

    @Test
    void aFailureOfTheSecondReadIsThatCallersAlone() throws Exception {
        Lease held = other.lock("token").acquire();
        Lookup<String, IOException> failsUnderTheLock = () -> {
            if (held.held()) {
                return Optional.empty();
            }
            throw new IOException();
        };
        Worker<String> first = new Worker<>(() -> client.lock("token").getOrRun(failsUnderTheLock, this::make));
        testbed.awaitWaiters("token", 1);
        Worker<String> second = waiter(client.lock("token"));
        held.close();
        assertInstanceOf(IOException.class, failureOf(first));
        assertEquals("value 1", second.join());
    }

    @Test
    void anInterruptOfTheHolderGivesTheNextCallerItsTurn() throws Exception {
        Worker<String> holder = holder(this::make);
        Worker<String> waiter = waiter(client.lock("token"));
        holder.thread.interrupt();
        assertInstanceOf(InterruptedException.class, failureOf(holder));
        assertEquals("value 1", waiter.join());
    }

    @Test
    void anInterruptACancellationOrATimeoutEndsOnlyThatWaiter() throws Exception {
        Worker<String> holder = holder(this::make);
        Worker<String> interrupted = waiter(client.lock("token"));
        CompletableFuture<String> cancelled = client.lock("token").getOrRunAsync(() -> completedFuture(Optional.empty()), lease -> completedFuture(make(lease)));
        Worker<String> patient = waiter(client.lock("token"));
        interrupted.thread.interrupt();
        assertInstanceOf(CancelledException.class, failureOf(interrupted));
        assertTrue(cancelled.cancel(false));
        assertThrows(LockBusyException.class, () -> get(client.lock("token").waitTime(Duration.ZERO)));
        proceed.countDown();
        assertEquals("value 1", holder.join());
        assertEquals("value 1", patient.join());
        client.lock("token").run(_ -> assertEquals(1, runs.get()));
    }

    @Test
    void aCancelledHolderKeepsTheLockUntilItsMakeHasEnded() throws Exception {
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> holder = client.lock("token").getOrRunAsync(() -> completedFuture(read()), _ -> work);
        until("make runs", () -> work.getNumberOfDependents() > 0);
        assertTrue(holder.cancel(false));
        Worker<String> waiter = waiter(client.lock("token"));
        store.set("late");
        assertTrue(work.complete("late"));
        assertEquals("late", waiter.join());
    }

    @Test
    void aLossInterruptsMakeAndGivesTheNextCallerItsTurn() throws Exception {
        CompletableFuture<Lease> begun = new CompletableFuture<>();
        Worker<String> holder = new Worker<>(() -> client.lock("token").getOrRun(this::read, lease -> {
            begun.complete(lease);
            proceed.await();
            return "never";
        }));
        Lease lease = begun.join();
        Worker<String> waiter = waiter(client.lock("token"));
        lose(lease);
        assertInstanceOf(LockLostException.class, failureOf(holder));
        assertEquals("value 1", waiter.join());
    }

    @Test
    void aDrainStopsTheWaitersAndLetsMakeFinish() throws Exception {
        Worker<String> holder = holder(lease -> client.lock("part").getOrRun(Optional::empty, _ -> make(lease)));
        Worker<String> waiter = waiter(client.lock("token"));
        CompletableFuture<Void> closed = client.closeAsync(TTL);
        assertInstanceOf(ClosedException.class, failureOf(waiter));
        assertFalse(closed.isDone());
        proceed.countDown();
        assertEquals("value 1", holder.join());
        closed.join();
        assertFalse(testbed.isHeld("token"));
    }

    @Test
    void recursionBehavesAsANestedLock() {
        Lock lock = client.lock("token");
        assertThrows(DeadlockException.class, () -> lock.getOrRun(this::read, _ -> get(lock)));
        assertEquals("value 1", lock.getOrRun(this::read, lease -> get(lock.within(lease))));
        store.set(null);
        assertEquals("value 2", lock.reentrant(true).getOrRun(this::read, _ -> get(lock.reentrant(true))));
        store.set(null);
        assertEquals("value 3", lock.getOrRunAsync(() -> completedFuture(read()), lease -> getAsync(lock.within(lease))).join());
        assertFalse(testbed.isHeld("token"));
    }

    @Test
    void eachCallerRunsAMakeThatStoresNothingAndGetsItsOwnValue() throws Exception {
        List<Worker<Integer>> callers = IntStream.range(0, 10)
                .mapToObj(i -> new Worker<>(() -> client.lock("token").getOrRun(Optional::<Integer>empty, _ -> i))).toList();
        for (int i = 0; i < callers.size(); i++) {
            assertEquals(i, callers.get(i).join());
        }
        assertNull(client.lock("token").getOrRun(Optional::empty, _ -> null));
    }

    @Test
    void unfinishedWorkIsRefusedAndKeepsTheLock() {
        Lock lock = client.lock("token");
        assertThrows(InvalidArgumentException.class, () -> lock.getOrRun(Optional::empty, _ -> Stream.of(1)));
        CompletableFuture<String> pending = new CompletableFuture<>();
        assertThrows(InvalidArgumentException.class, () -> lock.getOrRun(Optional::empty, _ -> pending));
        assertTrue(testbed.isHeld("token"));
        pending.complete("done");
        until("the lock is free", () -> !testbed.isHeld("token"));
    }

    @Test
    @Tag("slow")
    void afterAKillMakeRunsAgainOnlyIfNothingWasStored(@TempDir Path folder) throws Exception {
        Path file = folder.resolve("token");
        for (String stored : List.of("stored", "")) {
            Files.writeString(file, "");
            try (Jvm jvm = Jvm.run(List.of(), Crashing.class, url, file.toString(), stored)) {
                jvm.awaitLine("making");
                // The first read misses, as if it had come before the store.
                AtomicInteger calls = new AtomicInteger();
                Lookup<String, IOException> read = () -> Optional.of(Files.readString(file)).filter(text -> calls.getAndIncrement() > 0 && !text.isEmpty());
                Worker<String> next = new Worker<>(() -> client.lock("token").getOrRun(read, this::make));
                until("the next caller has missed", () -> calls.get() > 0);
                jvm.process.destroyForcibly();
                assertEquals(stored.isEmpty() ? "value 1" : stored, next.join());
            }
        }
    }
}
