package quorlock.adapters;

import static java.util.concurrent.TimeUnit.DAYS;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.LockLostException;
import quorlock.UnavailableException;
import quorlock.locks.QuorlockReentrantLock;

@SuppressWarnings("LockNotBeforeTry")
class ReentrantLockTest extends WithRedis {
    private QuorlockReentrantLock lock;

    @BeforeEach
    void createLock() {
        lock = new QuorlockReentrantLock(client, "a");
    }

    @Test
    void isHeldByCurrentThreadStaysTrueAfterALossSoThatTheThreadUnlocks() {
        QuorlockReentrantLock stock = new QuorlockReentrantLock(client, "stock");
        assertFalse(stock.isHeldByCurrentThread());
        stock.lock();
        lose(stock.lease());
        assertTrue(stock.isHeldByCurrentThread());
        assertThrows(LockLostException.class, stock::unlock);
        assertFalse(stock.isHeldByCurrentThread());
        assertTrue(stock.tryLock());
        stock.unlock();
    }

    @Test
    void reentryThroughAnyObjectSharesTheFenceAndTheLastUnlockReleases() throws Exception {
        QuorlockReentrantLock second = new QuorlockReentrantLock(client, "a");
        lock.lock();
        long fence = lock.fence();
        second.lock();
        second.lockInterruptibly();
        assertTrue(second.tryLock());
        assertTrue(second.tryLock(1, DAYS));
        assertEquals(fence, second.fence());
        for (int count = 5; count > 0; count--) {
            assertEquals(count, lock.getHoldCount());
            assertTrue(bed.isHeld("a"));
            second.unlock();
        }
        assertFalse(bed.isHeld("a"));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void anotherNameOrClientIsAnotherLock() {
        lock.lock();
        assertFalse(new QuorlockReentrantLock(other, "a").tryLock());
        assertThrows(IllegalMonitorStateException.class, new QuorlockReentrantLock(client, "b")::unlock);
        lock.unlock();
    }

    @Test
    void nestsInAReentrantLeaseOfTheSameThread() {
        try (Lease lease = client.lock("a").reentrant(true).acquire()) {
            assertTrue(lock.tryLock());
            assertEquals(lease.fence(), lock.fence());
            lock.unlock();
            assertTrue(bed.isHeld("a"));
        }
    }

    @Test
    void anotherThreadCannotEnterUnlockOrReadTheFence() throws Exception {
        lock.lock();
        Background.run(() -> {
            assertFalse(lock.tryLock());
            assertEquals(0, lock.getHoldCount());
            assertThrowsNaming(IllegalMonitorStateException.class, "\"a\"", lock::unlock);
            assertThrows(IllegalMonitorStateException.class, lock::fence);
        }).get();
        assertTrue(bed.isHeld("a"));
        lock.unlock();
    }

    @Test
    void threadsOfTwoClientsHoldItOneAtATimeWithRisingFences() throws Exception {
        AtomicInteger inside = new AtomicInteger();
        List<Long> fences = new ArrayList<>();
        List<Background<Void>> threads = new ArrayList<>();
        lock.lock();
        for (int i = 0; i < 40; i++) {
            QuorlockReentrantLock contended = i % 2 == 0 ? lock : new QuorlockReentrantLock(other, "a");
            threads.add(Background.run(() -> {
                contended.lock();
                assertEquals(1, inside.incrementAndGet());
                fences.add(contended.fence());
                contended.lease().confirm();
                inside.decrementAndGet();
                contended.unlock();
            }));
        }
        bed.awaitWaiters("a", 40);
        lock.unlock();
        for (Background<Void> thread : threads) {
            thread.get();
        }
        assertEquals(40, fences.size());
        assertEquals(fences.stream().distinct().sorted().toList(), fences);
    }

    @Test
    void lockIgnoresAnInterruptAndTheTimeoutOfTheClient() throws Exception {
        try (Client impatient = Client.builder(url).waitTime(Duration.ZERO).build()) {
            lock.lock();
            Background<Boolean> waiter = Background.call(() -> {
                QuorlockReentrantLock waiting = new QuorlockReentrantLock(impatient, "a");
                waiting.lock();
                waiting.unlock();
                return Thread.interrupted();
            });
            bed.awaitWaiters("a", 1);
            waiter.interrupt();
            lock.unlock();
            assertTrue(waiter.get());
        }
    }

    @Test
    void lockTryLockAndUnlockWorkOnAnInterruptedThread() throws Exception {
        Background.run(() -> {
            Thread.currentThread().interrupt();
            assertTrue(lock.tryLock());
            lock.unlock();
            lock.lock();
            lock.unlock();
            assertTrue(Thread.interrupted());
        }).get();
        assertFalse(bed.isHeld("a"));
    }

    @Test
    void interruptibleMethodsRefuseEvenAReentryOnAnInterruptedThread() {
        lock.lock();
        for (Executable acquire : List.<Executable>of(lock::lockInterruptibly, () -> lock.tryLock(0, DAYS))) {
            Thread.currentThread().interrupt();
            assertThrows(InterruptedException.class, acquire);
            assertFalse(Thread.interrupted());
        }
        assertEquals(1, lock.getHoldCount());
        lock.unlock();
    }

    @Test
    void anInterruptEndsAWaitOfAnyLengthAndIsCleared() throws Exception {
        lock.lock();
        for (Executable acquire : List.<Executable>of(lock::lockInterruptibly, () -> lock.tryLock(365, DAYS), () -> lock.tryLock(366, DAYS),
                () -> lock.tryLock(Long.MAX_VALUE, DAYS))) {
            Background<Boolean> waiter = Background.call(() -> {
                assertThrows(InterruptedException.class, acquire);
                return Thread.interrupted();
            });
            bed.awaitWaiters("a", 1);
            waiter.interrupt();
            assertFalse(waiter.get());
            bed.awaitWaiters("a", 0);
        }
        lock.unlock();
        assertFalse(bed.isHeld("a"));
    }

    @ParameterizedTest
    @ValueSource(longs = {Long.MIN_VALUE, -1, 0, 1, 1_000_000, 200_000_000})
    void aShortTimeoutAcquiresAFreeLockAndFailsOnAHeldOne(long nanos) throws Exception {
        String proxy = bed.ask("proxy 0");
        bed.ask("proxy-set 0 delay=10");
        try (Client distant = Client.builder(proxy).serverTimeout(Duration.ofSeconds(10)).build()) {
            QuorlockReentrantLock slow = new QuorlockReentrantLock(distant, "a");
            lock.lock();
            assertFalse(slow.tryLock(nanos, NANOSECONDS));
            bed.awaitWaiters("a", 0);
            lock.unlock();
            assertTrue(slow.tryLock(nanos, NANOSECONDS));
            slow.unlock();
        }
    }

    @Test
    void afterALossReentriesAndUnlocksThrowUntilTheThreadHasLeft() {
        lock.lock();
        lock.lock();
        long stale = lock.fence();
        lose(lock.lease());
        try (Lease successor = other.lock("a").acquire()) {
            for (Executable call : List.<Executable>of(lock::lock, lock::lockInterruptibly, lock::tryLock, () -> lock.tryLock(1, DAYS))) {
                assertThrows(LockLostException.class, call);
            }
            assertEquals(stale, lock.fence());
            assertThrows(LockLostException.class, lock::unlock);
            assertThrows(LockLostException.class, lock::unlock);
            assertEquals(0, lock.getHoldCount());
            assertFalse(lock.tryLock());
            successor.confirm();
        }
        assertTrue(lock.tryLock());
        assertTrue(lock.fence() > stale);
        lock.unlock();
    }

    @Test
    void theLeaseOutlivesADroppedLockObjectUntilItIsUnlocked() throws Exception {
        lock.lock();
        WeakReference<Lease> lease = new WeakReference<>(lock.lease());
        WeakReference<Object> dropped = new WeakReference<>(lock);
        createLock();
        awaitCollected(dropped);
        lock.lease().confirm();
        lock.unlock();
        awaitCollected(lease);
    }

    @Test
    void aThreadThatEndsWhileLockedKeepsTheLock() throws Exception {
        QuorlockReentrantLock brief = new QuorlockReentrantLock(client, "a", Duration.ofSeconds(3));
        awaitCollected(Background.call(() -> {
            brief.lock();
            return new WeakReference<>(brief.lease());
        }).get());
        assertFalse(lock.tryLock(5_000, MILLISECONDS), "the lease is renewed beyond its TTL");
    }

    @Test
    void anOutageFailsAnAcquireButNotAnUnlock() {
        lock.lock();
        bed.ask("kill 0");
        lock.unlock();
        assertThrows(UnavailableException.class, lock::tryLock);
        assertThrows(UnavailableException.class, () -> lock.tryLock(100, MILLISECONDS));
        assertEquals(0, lock.getHoldCount());
    }

    @Test
    void badInputIsNamed() {
        assertThrowsNaming(NullPointerException.class, "client", () -> new QuorlockReentrantLock(null, "a"));
        assertThrowsNaming(NullPointerException.class, "name", () -> new QuorlockReentrantLock(client, null));
        assertThrowsNaming(NullPointerException.class, "unit", () -> lock.tryLock(1, null));
        assertThrowsNaming(InvalidArgumentException.class, "name", new QuorlockReentrantLock(client, "")::lock);
        assertThrowsNaming(InvalidArgumentException.class, "ttl", new QuorlockReentrantLock(client, "a", Duration.ZERO)::lock);
        assertThrows(UnsupportedOperationException.class, lock::newCondition);
    }
}
