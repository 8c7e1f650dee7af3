package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import quorlock.DeadlockException;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.LostReason;
import quorlock.Rate;
import quorlock.RateLimitStats;
import quorlock.UnavailableException;

class LockTest extends ServerTest {
    @Test
    void tryWithResourcesReleasesTheLock() {
        try (Lease lease = client.lock("job").label("nightly ✓ 𝄞").acquire()) {
            assertTrue(lease.held());
            var holder = other.status("job").lock().holder().orElseThrow();
            assertEquals("java", holder.language().orElseThrow());
            assertEquals("nightly ✓ 𝄞", holder.label().orElseThrow());
            assertEquals(ProcessHandle.current().pid(), holder.pid().orElseThrow());
            assertEquals(List.of("job"), other.names("j"));
        }
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void closingALostLeaseThrows() {
        Lease lease = client.lock("job").acquire();
        lose(lease);
        assertEquals(LostReason.TAKEN, assertThrows(LockLostException.class, lease::close).reason());
        assertEquals(LostReason.TAKEN, lease.lost().join());
    }

    @Test
    void closingIgnoresAReleaseThatIsNotConfirmed() {
        Lease closed = client.lock("a").acquire();
        Lease released = client.lock("b").acquire();
        testbed.ask("kill 0");
        closed.close();
        assertThrows(UnavailableException.class, released::release);
        assertFalse(closed.held() || released.held());
    }

    @Test
    void aFunctionsExceptionReachesTheCallerAfterTheRelease() {
        IOException own = new IOException("disk full");
        assertSame(own, assertThrows(IOException.class, () -> client.lock("job").run(lease -> {
            throw own;
        })));
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void aLossInterruptsTheFunction() {
        LockLostException loss = assertThrows(LockLostException.class, () -> client.lock("job").run(lease -> {
            lose(lease);
            new CountDownLatch(1).await();
        }));
        assertInstanceOf(InterruptedException.class, loss.getSuppressed()[0]);
    }

    @Test
    void theInterruptOfALossEndsWithTheFunction() {
        assertThrows(LockLostException.class, () -> client.lock("job").call(lease -> {
            lose(lease);
            until("the thread is interrupted", Thread.currentThread()::isInterrupted);
            return "too late";
        }));
        assertFalse(Thread.interrupted());
    }

    @Test
    void anInnerFunctionDoesNotSwallowTheInterruptOfAnOuterLoss() {
        assertThrows(LockLostException.class, () -> client.lock("outer").run(outer -> {
            assertThrows(LockLostException.class, () -> client.lock("inner").run(inner -> {
                lose(inner);
                until("the thread is interrupted", Thread.currentThread()::isInterrupted);
                lose(outer);
                outer.lost().join();
            }));
            until("the thread is interrupted again", Thread.currentThread()::isInterrupted);
        }));
        assertFalse(Thread.interrupted());
    }

    @Test
    void anOuterLossInterruptsAgainAfterAnInnerFunctionHasConsumedTheInterrupt() {
        assertThrows(LockLostException.class, () -> client.lock("outer").run(outer -> {
            assertThrows(LockLostException.class, () -> client.lock("inner").run(inner -> {
                lose(outer);
                until("the thread is interrupted", Thread::interrupted);
                testbed.ask("delete 0 lock:{inner}");
                throw new InterruptedIOException();
            }));
            assertTrue(Thread.currentThread().isInterrupted());
        }));
    }

    @Test
    void aFunctionThatHasHandledItsLossCanCleanUpUnderOtherLocks() {
        assertThrows(LockLostException.class, () -> client.lock("job").run(lease -> {
            lose(lease);
            until("the thread is interrupted", Thread::interrupted);
            client.lock("undo-1").run(Lease::confirm);
            client.lock("undo-2").run(Lease::confirm);
        }));
        assertEquals(2, client.stats().released());
    }

    @Test
    void aFunctionsOwnExceptionCarriesTheLoss() {
        IOException own = assertThrows(IOException.class, () -> client.lock("job").run(lease -> {
            lose(lease);
            throw new IOException("disk full");
        }));
        assertInstanceOf(LockLostException.class, own.getSuppressed()[0]);
    }

    @Test
    void waitingForTheLockInsideItsFunctionIsADeadlock() {
        Lock lock = client.lock("job");
        lock.run(outer -> {
            assertThrows(DeadlockException.class, lock::acquire);
            assertEquals(outer.fence(), lock.within(outer).call(Lease::fence));
        });
        Lease held = lock.acquire();
        assertEquals(LockBusyException.class, assertThrows(LockBusyException.class, lock.waitTime(Duration.ZERO)::acquire).getClass());
        held.close();
    }

    @Test
    void onlyItsOwnThreadEntersAReentrantLock() throws InterruptedException {
        Lock lock = client.lock("job").reentrant(true);
        try (Lease outer = lock.acquire()) {
            assertEquals(outer.fence(), lock.call(Lease::fence));
            assertEquals(Optional.empty(), new Worker<>(lock::tryAcquire).join());
            assertThrows(InvalidArgumentException.class, () -> joinOrThrow(lock.acquireAsync()));
            assertTrue(testbed.isHeld("job"));
        }
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void rateLimitStatsCountDecisions() {
        var limit = client.rateLimit("a", Rate.of(2, Duration.ofHours(1)));
        assertEquals(List.of(true, true, false), List.of(limit.take(1).allowed(), limit.take(1).allowed(), limit.take(1).allowed()));
        assertEquals(new RateLimitStats(2, 1, 0, 0, 0, 0, Duration.ZERO), client.rateLimitStats());
        assertTrue(client.prometheus(Map.of()).contains("quorlock_rate_limit_calls_total{outcome=\"denied\"} 1\n"));
    }

    @Test
    void statsCountAcquiresAndLosses() {
        client.lock("a").acquire().close();
        Lease lease = client.lock("b").acquire();
        assertEquals(Optional.empty(), client.lock("b").tryAcquire());
        lose(lease);
        var stats = client.stats();
        assertEquals(List.of(2L, 1L, 1L, 1L), List.of(stats.acquired(), stats.busy(), stats.released(), stats.lost().taken()));
        assertEquals(3, stats.waitTimes().counts().stream().mapToLong(Long::longValue).sum());
        assertTrue(client.prometheus(Map.of("app", "billing")).contains("app=\"billing\""));
    }
}
