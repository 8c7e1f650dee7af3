package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import quorlock.CancelledException;
import quorlock.Lease;

class InterruptTest extends ServerTest {
    @Test
    void anInterruptCancelsAWaitAndLeavesTheQueue() throws InterruptedException {
        Lease held = other.lock("job").acquire();
        Worker<Boolean> waiter = new Worker<>(() -> {
            assertThrows(CancelledException.class, client.lock("job")::acquire);
            return Thread.interrupted();
        });
        testbed.awaitWaiters("job", 1);
        until("the waiter is parked in Java", () -> waiter.thread.getState() == Thread.State.WAITING);
        waiter.thread.interrupt();
        assertTrue(waiter.join());
        testbed.awaitWaiters("job", 0);
        held.close();
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void anInterruptedThreadSendsNoAcquire() {
        Thread.currentThread().interrupt();
        assertThrows(CancelledException.class, client.lock("job")::acquire);
        assertTrue(Thread.interrupted());
        assertEquals(0, client.stats().attempts());
    }

    @Test
    void anUninterruptibleWaitGetsTheLockAndKeepsTheInterrupt() throws InterruptedException {
        Lease held = other.lock("job").acquire();
        Worker<Boolean> waiter = new Worker<>(() -> client.lock("job").acquireUninterruptibly().release() && Thread.interrupted());
        testbed.awaitWaiters("job", 1);
        waiter.thread.interrupt();
        until("the waiter has noticed", () -> !waiter.thread.isInterrupted());
        held.close();
        assertTrue(waiter.join());
    }

    @Test
    void anInterruptThatRacesWithTheGrantLeavesNothingLocked() throws InterruptedException {
        for (int round = 0; round < 200; round++) {
            Lease held = other.lock("job").acquire();
            Worker<Boolean> waiter = new Worker<>(() -> {
                try {
                    return client.lock("job").acquire().release();
                } catch (CancelledException cancelled) {
                    return false;
                }
            });
            CompletableFuture<Boolean> released = held.releaseAsync();
            LockSupport.parkNanos(round * 10_000L);
            waiter.thread.interrupt();
            waiter.join();
            assertTrue(released.join());
        }
        until("the lock is free", () -> !testbed.isHeld("job"));
        assertEquals(0, client.stats().holding() + client.stats().abandoned());
    }

    @Test
    void aLossDoesNotHideAnInterruptFromAnElection() {
        assertThrows(CancelledException.class, () -> client.election("job").run(term -> {
            assertEquals(1, client.stats().acquired(), "a second term has begun");
            testbed.ask("delete 0 lock:{job}");
            Thread.currentThread().interrupt();
            new CountDownLatch(1).await();
        }));
        assertTrue(Thread.interrupted());
    }
}
