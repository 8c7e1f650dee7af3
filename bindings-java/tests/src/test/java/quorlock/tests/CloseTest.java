package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.ClosedException;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockLostException;
import quorlock.LostReason;

class CloseTest extends ServerTest {
    @Test
    void closeFreesNoLock() throws InterruptedException {
        Lease own = client.lock("own").acquire();
        Lease passedOn = new Worker<>(client.lock("passed-on")::acquire).join();
        Lease async = client.lock("async").acquireAsync().join();
        client.close();
        for (Lease lease : List.of(own, passedOn, async)) {
            assertTrue(testbed.isHeld(lease.name()), lease::name);
            assertEquals(Optional.of(LostReason.CLOSED), lease.lostReason());
            assertThrows(LockLostException.class, lease::close);
            assertFalse(testbed.isHeld(lease.name()), lease::name);
        }
    }

    @Test
    void closeAndADrainTakeEffectBesideAFirstCall() throws InterruptedException {
        Lease busy = other.lock("busy").acquire();
        for (int round = 0; round < 60; round++) {
            Client fresh = Client.create(url);
            Lock lock = fresh.lock("busy").waitTime(Duration.ofSeconds(60));
            Worker<ClosedException> waiter = new Worker<>(() -> assertThrows(ClosedException.class, lock::acquire));
            LockSupport.parkNanos(round * 10_000L);
            fresh.close(Duration.ofSeconds(round % 2));
            assertThrows(ClosedException.class, fresh.lock("free")::acquire);
            waiter.join();
        }
        busy.close();
    }

    @Test
    void closeInsideAFunctionKeepsItsLockUntilItEnds() {
        assertThrows(LockLostException.class, () -> client.lock("job").run(lease -> {
            client.close();
            assertTrue(testbed.isHeld("job"));
        }));
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void aDrainThatExpiresKeepsTheCallersLock() {
        Lease lease = client.lock("job").acquire();
        client.close(Duration.ofMillis(10));
        assertEquals(Optional.of(LostReason.CLOSED), lease.lostReason());
        assertTrue(testbed.isHeld("job"));
    }

    @Test
    void leavingTheClientsBlockWaitsForARunningDrain() throws InterruptedException {
        Lease lease = client.lock("job").acquire();
        CompletableFuture<Void> closed = client.closeAsync(TTL);
        until("the client drains", client::closed);
        Thread leaving = new Thread(client::close);
        leaving.start();
        until("the thread waits", () -> leaving.getState() != Thread.State.RUNNABLE);
        lease.confirm();
        assertTrue(lease.release());
        leaving.join();
        closed.join();
    }

    @Test
    void aDrainAdmitsOnlyThreadsThatHoldALease() throws InterruptedException {
        Lease lease = client.lock("job").acquire();
        CompletableFuture<Void> closed = client.closeAsync(TTL);
        until("the client drains", client::closed);
        assertTrue(client.lock("nested").acquire().release());
        new Worker<>(() -> assertThrows(ClosedException.class, client.lock("new")::acquire)).join();
        assertFalse(closed.isDone());
        assertTrue(lease.release());
        closed.join();
    }
}
