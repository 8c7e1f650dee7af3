package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockLostException;
import quorlock.LostReason;

class FutureTest extends ServerTest {
    @ParameterizedTest
    @ValueSource(strings = {"cancel", "timeout", "derived cancel", "derived timeout", "callAsync", "election"})
    void abandoningAFutureEndsItsWait(String how) {
        Lease held = other.lock("job").acquire();
        CompletableFuture<?> future = switch (how) {
            case "cancel", "timeout" -> client.lock("job").acquireAsync();
            case "callAsync" -> client.lock("job").callAsync(CompletableFuture::completedFuture);
            case "election" -> client.election("job").callAsync(CompletableFuture::completedFuture);
            default -> client.lock("job").acquireAsync().thenApply(Lease::fence).thenApply(String::valueOf);
        };
        testbed.awaitWaiters("job", 1);
        if (how.endsWith("timeout")) {
            assertThrows(TimeoutException.class, () -> joinOrThrow(future.orTimeout(1, TimeUnit.MILLISECONDS)));
        } else {
            assertTrue(future.cancel(false));
        }
        testbed.awaitWaiters("job", 0);
        held.close();
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void aCancellationThatRacesWithTheGrantLeavesNothingLocked() {
        for (int round = 0; round < 500; round++) {
            CompletableFuture<Lease> future = client.lock("job").acquireAsync();
            LockSupport.parkNanos(round * 2_000L);
            if (!future.cancel(false)) {
                future.join().close();
            }
        }
        until("the lock is free", () -> !testbed.isHeld("job") && client.stats().holding() == 0);
        assertEquals(0, client.stats().abandoned());
    }

    @Test
    void cancellingDoesNotReleaseTheLockOfWorkThatHasStarted() {
        CompletableFuture<Lease> started = new CompletableFuture<>();
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> result = client.lock("job").callAsync(lease -> {
            started.complete(lease);
            return work;
        });
        Lease lease = started.join();
        assertTrue(result.cancel(true));
        lease.confirm();
        work.complete("done");
        until("the lock is free", () -> !testbed.isHeld("job"));
    }

    @Test
    void aTimeoutOnALaterStageLeavesTheEarlierOnesAlone() {
        CompletableFuture<Lease> started = new CompletableFuture<>();
        CompletableFuture<String> work = new CompletableFuture<>();
        CompletableFuture<String> paid = client.lock("job").acquireAsync().thenCompose(lease -> {
            started.complete(lease);
            return work;
        });
        Lease lease = started.join();
        CompletableFuture<String> released = paid.whenComplete((receipt, error) -> lease.close());
        assertThrows(TimeoutException.class, () -> joinOrThrow(released.thenApply(String::length).orTimeout(1, TimeUnit.MILLISECONDS)));
        assertTrue(paid.thenApply(String::length).cancel(false));
        assertFalse(paid.isDone());
        lease.confirm();
        work.complete("receipt");
        assertEquals("receipt", released.join());
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void aTimeoutEndsTheWaitBeforeItsFallbackRuns() {
        Lease held = other.lock("job").acquire();
        CompletableFuture<Long> paid = client.lock("job").callAsync(lease -> CompletableFuture.completedFuture(lease.fence()));
        CompletableFuture<Long> fallback = paid.exceptionally(timeout -> {
            testbed.awaitWaiters("job", 0);
            held.close();
            return timeout instanceof TimeoutException ? 0L : -1L;
        });
        testbed.awaitWaiters("job", 1);
        assertTrue(paid.completeExceptionally(new TimeoutException()));
        assertEquals(0L, fallback.join());
        assertEquals(0, client.stats().acquired());
    }

    @Test
    void aTimeoutOnADerivedStageDoesNotEndAnElectionDuringItsTerm() throws InterruptedException {
        BlockingQueue<Lease> terms = new LinkedBlockingQueue<>();
        CompletableFuture<LostReason> election = client.election("job").callAsync(term -> {
            terms.add(term);
            return term.lost();
        });
        Lease first = terms.take();
        assertTrue(election.thenApply(String::valueOf).complete("still leading"));
        lose(first);
        Lease second = terms.take();
        assertTrue(election.cancel(false));
        second.confirm();
    }

    @Test
    void cancellingADerivedStageEndsAnElectionAfterItsTerm() throws InterruptedException {
        BlockingQueue<Lease> terms = new LinkedBlockingQueue<>();
        CompletableFuture<LostReason> election = client.election("job").callAsync(term -> {
            terms.add(term);
            return term.lost();
        });
        Lease first = terms.take();
        assertTrue(election.thenApply(String::valueOf).cancel(false));
        lose(first);
        until("the election has ended", election::isCompletedExceptionally);
        assertEquals(1, client.stats().acquired());
    }

    @Test
    void theFunctionOfCallAsyncNeverRunsOnTheCallersThread() {
        Lease outer = client.lock("job").acquire();
        Lock nested = client.lock("job").within(outer);
        for (int round = 0; round < 2000; round++) {
            String thread = nested.callAsync(lease -> CompletableFuture.completedFuture(Thread.currentThread().getName())).join();
            assertEquals("quorlock-callback", thread);
        }
        outer.close();
    }

    @Test
    void callAsyncReportsAFailureOrALossAfterTheRelease() {
        IllegalStateException own = new IllegalStateException();
        assertSame(own, assertThrows(IllegalStateException.class, () -> joinOrThrow(client.lock("job").callAsync(lease -> {
            throw own;
        }))));
        assertFalse(testbed.isHeld("job"));
        assertThrows(LockLostException.class, () -> joinOrThrow(client.lock("job").callAsync(lease -> {
            lose(lease);
            return lease.lost();
        })));
    }

    @Test
    @Tag("slow")
    void blockedCallbacksDelayNeitherOtherCallsNorALoss() {
        CompletableFuture<String> unblock = new CompletableFuture<>();
        AtomicInteger blocked = new AtomicInteger();
        List<CompletableFuture<String>> callbacks = new ArrayList<>();
        for (int i = 0; i < 50; i++) {
            callbacks.add(client.lock("job" + i).callAsync(lease -> {
                blocked.incrementAndGet();
                return CompletableFuture.completedFuture(unblock.join());
            }));
        }
        until("all callbacks are blocked", () -> blocked.get() == 50);
        Lease lease = client.lock("short").maxHold(Duration.ofSeconds(2)).acquire();
        assertEquals(LostReason.MAX_HOLD, lease.lost().join());
        unblock.complete("done");
        callbacks.forEach(callback -> assertEquals("done", callback.join()));
    }

    @Test
    void anElectionCampaignsAgainAfterALoss() {
        List<Long> terms = new CopyOnWriteArrayList<>();
        CompletableFuture<String> result = client.election("job").callAsync(term -> {
            terms.add(term.fence());
            if (terms.size() == 1) {
                lose(term);
            }
            return CompletableFuture.completedFuture("term " + terms.size());
        });
        assertEquals("term 2", result.join());
        assertTrue(terms.get(0) < terms.get(1));
        assertFalse(testbed.isHeld("job"));
    }
}
