package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.io.IOException;
import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.testbed.Manual;
import quorlock.testbed.Testbed;

/** What holds for each of the manual's reactive recipes. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class RecipeTest {
    static final Duration HOUR = Duration.ofHours(1);

    final Client client = Client.builder("memory://" + UUID.randomUUID()).ttl(Duration.ofHours(1)).serverTimeout(Duration.ofMinutes(1)).build();
    final Lock lock = client.lock("stock");

    /** Subscribes to the recipe. Cancelling the result cancels the subscription. */
    abstract <T> CompletableFuture<T> subscribe(Lock lock, Duration limit, Function<Lease, CompletableFuture<T>> work);

    private <T> CompletableFuture<T> subscribe(Lock lock, Function<Lease, CompletableFuture<T>> work) {
        return subscribe(lock, HOUR, work);
    }

    @AfterEach
    final void close() {
        client.close();
    }

    private static Throwable failureOf(CompletableFuture<?> future) {
        return assertThrows(CompletionException.class, future::join).getCause();
    }

    @Test
    void theManualShowsTheRecipe() throws IOException {
        String file = getClass().getSimpleName().replace("Test", "Recipe.java");
        String source = Files.readString(Testbed.ROOT.resolve("bindings-java/reactive-tests/src/test/java/quorlock/reactive").resolve(file));
        String method = source.substring(source.indexOf("    static "), source.lastIndexOf('}')).indent(-4);
        assertTrue(Manual.blocks("java fragment", Manual.text()).contains(method), method);
    }

    @Test
    void concurrentSubscribersLoseNoUpdate() {
        AtomicInteger sold = new AtomicInteger();
        List<CompletableFuture<Void>> sales = Stream.generate(() -> subscribe(lock, lease -> {
            int before = sold.get();
            return CompletableFuture.runAsync(() -> sold.set(before + 1), CompletableFuture.delayedExecutor(1, TimeUnit.MILLISECONDS));
        })).limit(50).toList();
        sales.forEach(sale -> assertNull(sale.join()));
        assertEquals(50, sold.get());
    }

    @Test
    void anErrorReachesTheCallerAfterTheRelease() {
        assertInstanceOf(ArithmeticException.class, failureOf(subscribe(lock, lease -> CompletableFuture.failedFuture(new ArithmeticException()))));
        assertFalse(client.inspect("stock").held());
        assertInstanceOf(ArithmeticException.class, failureOf(subscribe(lock, lease -> {
            throw new ArithmeticException();
        })));
        assertFalse(client.inspect("stock").held());
    }

    @Test
    void aBusyLockFailsTheResult() {
        lock.run(held -> assertInstanceOf(
                LockBusyException.class, failureOf(subscribe(lock.waitTime(Duration.ZERO), CompletableFuture::completedFuture))));
    }

    @Test
    void aCancelledWaiterNeverRunsAndLeavesNothingLocked() {
        AtomicBoolean hasRun = new AtomicBoolean();
        lock.run(held -> {
            CompletableFuture<Boolean> waiter = subscribe(lock, lease -> CompletableFuture.completedFuture(hasRun.getAndSet(true)));
            until("the subscriber waits", () -> client.inspect("stock").waiters() == 1);
            waiter.cancel(false);
            until("it has left the queue", () -> client.inspect("stock").waiters() == 0);
        });
        assertFalse(subscribe(lock, lease -> CompletableFuture.completedFuture(hasRun.get())).join());
    }

    @Test
    void aCancelledHolderKeepsTheLockUntilItsWorkHasEnded() {
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> holder = subscribe(lock, lease -> work);
        until("the work has begun", () -> work.getNumberOfDependents() > 0);
        holder.cancel(false);
        CompletableFuture<String> next = subscribe(lock, lease -> CompletableFuture.completedFuture(work.getNow("too early")));
        until("the next subscriber waits", () -> client.inspect("stock").waiters() == 1);
        work.complete("done");
        assertEquals("done", next.join());
    }

    @Test
    void theLimitFreesTheLockOfWorkThatHangsEvenIfItsSubscriberHasLeft() {
        Throwable failure = failureOf(subscribe(lock, Duration.ofMillis(1), lease -> new CompletableFuture<>()));
        assertEquals("TimeoutException", failure.getClass().getSimpleName());
        assertFalse(client.inspect("stock").held());

        CompletableFuture<Lease> begun = new CompletableFuture<>();
        CompletableFuture<String> hanging = subscribe(lock, Duration.ofMillis(200), lease -> {
            begun.complete(lease);
            return new CompletableFuture<>();
        });
        long fence = begun.join().fence();
        hanging.cancel(false);
        assertTrue(lock.call(Lease::fence) > fence);
    }

    @Test
    void aLossFailsTheResultAfterTheWork() {
        CompletableFuture<Lease> begun = new CompletableFuture<>();
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> result = subscribe(lock, lease -> {
            begun.complete(lease);
            return work;
        });
        Lease lease = begun.join();
        client.breakLock("stock");
        assertThrows(LockLostException.class, lease::confirm);
        assertFalse(result.isDone());
        assertTrue(work.complete("late"));
        assertInstanceOf(LockLostException.class, failureOf(result));
    }
}
