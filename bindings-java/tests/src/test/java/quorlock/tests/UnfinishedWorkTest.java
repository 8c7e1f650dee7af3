package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import quorlock.InvalidArgumentException;
import quorlock.Lock;
import quorlock.LockBusyException;

class UnfinishedWorkTest extends ServerTest {
    private static void assertRefused(Executable call) {
        String message = assertThrows(InvalidArgumentException.class, call).getMessage();
        assertTrue(message.contains("returned an unfinished") && message.contains("needs no lock"), message);
    }

    /** {@code finish} completes the future that a call has refused. */
    private void assertHeldUntil(Runnable finish, String... names) {
        for (String name : names) {
            assertThrows(LockBusyException.class, () -> other.lock(name).waitTime(Duration.ofMillis(100)).acquire());
        }
        finish.run();
        until("the locks are released", () -> Stream.of(names).noneMatch(testbed::isHeld) && client.stats().holding() == 0);
    }

    @Test
    void lazyWorkIsRefusedAndItsLockIsReleased() {
        assertRefused(() -> client.lock("job").call(lease -> Stream.of(1)));
        assertFalse(testbed.isHeld("job"));
        assertRefused(() -> joinOrThrow(client.lock("job").callAsync(lease -> CompletableFuture.completedFuture(Stream.of(1)))));
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void aRefusedStageKeepsTheLockUntilItCompletesInAnyWay() {
        List<Consumer<CompletableFuture<String>>> endings =
                List.of(work -> work.complete("done"), work -> work.completeExceptionally(new ArithmeticException()), work -> work.cancel(false));
        for (Consumer<CompletableFuture<String>> ending : endings) {
            CompletableFuture<String> work = new CompletableFuture<>();
            assertRefused(() -> client.lock("job").call(lease -> work.minimalCompletionStage()));
            assertHeldUntil(() -> ending.accept(work), "job");
        }
    }

    @Test
    void soDoesAFutureWithoutCallbacks() {
        FutureTask<Integer> work = new FutureTask<>(() -> 1);
        assertRefused(() -> client.election("job").call(lease -> work));
        assertHeldUntil(work, "job");
    }

    @Test
    void soDoesAFutureThatIsTheValueOfAnAsynchronousBody() {
        CompletableFuture<String> work = new CompletableFuture<>();
        assertRefused(() -> joinOrThrow(client.lock("job").<Object>callAsync(lease -> CompletableFuture.completedFuture(work))));
        assertHeldUntil(() -> work.complete("done"), "job");
    }

    @Test
    void anOuterLockAlsoWaitsForARefusedFuture() {
        CompletableFuture<String> work = new CompletableFuture<>();
        assertRefused(() -> client.lock("outer").call(outer -> client.lock("inner").call(inner -> work)));
        assertHeldUntil(() -> work.complete("done"), "outer", "inner");
    }

    @Test
    void theThreadDoesNotReenterALockThatARefusedFutureKeeps() {
        Lock lock = client.lock("job").reentrant(true);
        CompletableFuture<String> work = new CompletableFuture<>();
        assertRefused(() -> lock.call(outer -> lock.call(inner -> work)));
        assertTrue(lock.tryAcquire().isEmpty());
        assertHeldUntil(() -> work.complete("done"), "job");
    }

    @Test
    void aFinishedFutureAndWorkInsideAListAreReturned() {
        assertTrue(client.lock("job").call(lease -> CompletableFuture.completedStage(1)).toCompletableFuture().isDone());
        assertEquals(1, client.lock("job").call(lease -> List.of(new CompletableFuture<String>())).size());
    }
}
