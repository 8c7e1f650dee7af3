package quorlock.tests;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.RunOnce;

class WantedTest extends ServerTest {
    /** Checks that {@code lease} is wanted only after {@code wait} has started, and stays so after its release. */
    private static void assertWantedBy(Lease lease, Supplier<CompletableFuture<?>> wait) {
        CompletableFuture<Void> wanted = lease.wanted();
        assertFalse(lease.awaitWanted(Duration.ZERO) || wanted.isDone(), lease::toString);
        CompletableFuture<?> waiter = wait.get();
        wanted.join();
        assertTrue(lease.awaitWanted(Duration.ZERO) && lease.held() && !waiter.isDone(), lease::toString);
        waiter.cancel(false);
    }

    private static void assertWantedBy(Lock holder, Lock waiter) {
        Lease lease = holder.acquire();
        assertWantedBy(lease, () -> waiter.callAsync(_ -> completedFuture(null)));
        lease.close();
        assertTrue(lease.awaitWanted(Duration.ZERO) && lease.wanted().isDone(), lease::toString);
    }

    @Test
    void everyKindOfLockIsWantedByItsWaiter() {
        assertWantedBy(client.lock("plain"), other.lock("plain"));
        assertWantedBy(client.lock("own"), client.lock("own"));
        assertWantedBy(client.lockAll(List.of("a", "b")), other.lock("b"));
        assertWantedBy(client.semaphore("gpu", 1).permit(), other.semaphore("gpu", 1).permit());
        assertWantedBy(client.rwLock("read").read(), other.rwLock("read").write());
        assertWantedBy(client.rwLock("write").write(), other.rwLock("write").read());
    }

    @Test
    void aLeaderAndAJobAreWantedByTheirWaiters() {
        try (Lease leader = client.election("leader").campaign()) {
            assertWantedBy(leader, () -> other.election("leader").campaignAsync());
        }
        Function<Client, RunOnce> once = of -> of.runOnce("once", TTL);
        once.apply(client).run(lease -> assertWantedBy(lease, () -> once.apply(other).callAsync(_ -> completedFuture(null))));
        client.lock("token").getOrRun(Optional::empty, lease -> {
            assertWantedBy(lease, () -> other.lock("token").callAsync(_ -> completedFuture(null)));
            return "made";
        });
    }

    @Test
    void aSingleAttemptAndAnInspectionDoNotCount() {
        try (Lease lease = client.lock("chat").acquire()) {
            CompletableFuture<Void> wanted = lease.wanted();
            assertTrue(other.lock("chat").tryAcquire().isEmpty() && other.inspect("chat").held());
            assertFalse(lease.awaitWanted(Duration.ofMillis(100)) || wanted.isDone());
        }
    }

    @Test
    void theWaitEndsWithTheLeaseOrAnInterrupt() throws Exception {
        Lease released = client.lock("released").acquire();
        Lease lost = client.lock("lost").acquire();
        List<CompletableFuture<Void>> futures = List.of(released.wanted(), lost.wanted());
        Worker<Boolean> first = new Worker<>(() -> released.awaitWanted(TTL));
        Worker<Boolean> second = new Worker<>(() -> lost.awaitWanted(TTL));
        Worker<Boolean> interrupted = new Worker<>(() -> released.awaitWanted(TTL));
        interrupted.thread.interrupt();
        assertInstanceOf(CancelledException.class, assertThrows(CompletionException.class, interrupted::join).getCause());
        released.close();
        lose(lost);
        assertFalse(first.join() || second.join());
        assertFalse(futures.stream().anyMatch(CompletableFuture::isDone));
    }

    @Test
    void cancellingOneFutureAffectsNoOtherAndADrainKeepsTheSignal() {
        Lease lease = client.lock("chat").acquire();
        lease.wanted().cancel(false);
        CompletableFuture<Void> closed = client.closeAsync(TTL);
        CompletableFuture<String> next = other.lock("chat").callAsync(_ -> completedFuture("next"));
        lease.wanted().thenRun(lease::close).join();
        assertEquals("next", next.join());
        closed.join();
    }

    @Test
    void anInvalidTimeoutIsRefused() {
        try (Lease lease = client.lock("chat").acquire()) {
            assertThrows(InvalidArgumentException.class, () -> lease.awaitWanted(null));
            assertThrows(InvalidArgumentException.class, () -> lease.awaitWanted(Duration.ofSeconds(-1)));
        }
    }

    @Test
    void aClientWhoseWaitersPollCannotAsk() {
        testbed.ask("cmd 0 ACL SETUSER default resetchannels");
        try (Lease lease = client.lock("chat").acquire()) {
            assertThrows(InvalidArgumentException.class, () -> joinOrThrow(lease.wanted()));
            assertThrows(InvalidArgumentException.class, () -> lease.awaitWanted(TTL));
        }
    }
}
