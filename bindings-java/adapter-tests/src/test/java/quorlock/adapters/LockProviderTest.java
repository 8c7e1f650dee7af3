package quorlock.adapters;

import static java.time.Duration.ZERO;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import quorlock.InvalidArgumentException;
import quorlock.LockBusyException;
import quorlock.LostReason;
import quorlock.UnavailableException;
import quorlock.shedlock.QuorlockLockProvider;
import quorlock.shedlock.QuorlockSimpleLock;
import quorlock.testbed.Await;

class LockProviderTest extends WithRedis {
    private static final Duration HOUR = Duration.ofHours(1);

    private QuorlockLockProvider provider;

    @BeforeEach
    void createProvider() {
        provider = new QuorlockLockProvider(client);
    }

    private static LockConfiguration job(Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), "job", atMost, atLeast);
    }

    private QuorlockSimpleLock lock(Duration atMost, Duration atLeast) {
        return (QuorlockSimpleLock) provider.lock(job(atMost, atLeast)).orElseThrow();
    }

    private void execute(Runnable task) {
        new DefaultLockingTaskExecutor(provider).executeWithLock(task, job(HOUR, LONG));
    }

    @Test
    void aHeldLockIsRefusedEvenToItsOwnThreadAndTheNextRunHasALargerFence() {
        SimpleLock first = lock(LONG, ZERO);
        long fence = provider.fence("job");
        assertExpiresWithin("job", LONG.dividedBy(2), LONG);
        assertTrue(provider.lock(job(LONG, ZERO)).isEmpty());
        assertTrue(new QuorlockLockProvider(other).lock(job(LONG, ZERO)).isEmpty());
        first.unlock();
        assertThrows(IllegalStateException.class, first::unlock);
        SimpleLock second = lock(LONG, ZERO);
        assertTrue(provider.fence("job") > fence);
        second.unlock();
    }

    @Test
    void aTaskThatOutlivesLockAtMostForKeepsTheLock() {
        SimpleLock lock = lock(Duration.ofSeconds(6), ZERO);
        assertThrows(LockBusyException.class, other.lock("job").waitTime(Duration.ofSeconds(7))::acquire);
        lock.unlock();
        assertFalse(bed.isHeld("job"));
    }

    @Test
    void lockAtMostForCountsFromTheTasksStart() {
        long start = System.nanoTime();
        SimpleLock lock = lock(Duration.ofSeconds(15), ZERO);
        // The watchdog alone would keep at least 10 s.
        Await.until("the expiry is near", () -> Long.parseLong(bed.ask("remaining 0 lock:{job}")) < 7000);
        assertTrue(System.nanoTime() - start > Duration.ofSeconds(8).toNanos());
        assertTrue(provider.lease("job").held());
        lock.unlock();
    }

    @Test
    void maxHoldBoundsAHungTaskAndItsOwnExceptionSurvivesTheUnlock() {
        provider = new QuorlockLockProvider(client, LockConfiguration::getLockAtMostFor);
        Runnable hung = () -> {
            assertEquals(LostReason.MAX_HOLD, provider.lease("job").lost().join());
            Await.until("the lock is free", () -> !bed.isHeld("job"));
            throw new ArithmeticException();
        };
        LockConfiguration job = job(Duration.ofSeconds(3), ZERO);
        assertThrows(ArithmeticException.class, () -> new DefaultLockingTaskExecutor(provider).executeWithLock(hung, job));
    }

    @Test
    void lockAtLeastForOutlastsADrainThatEndsBeforeTheTask() {
        SimpleLock lock = lock(HOUR, LONG);
        client.closeAsync(Duration.ofMillis(1)).join();
        lock.unlock();
        assertTrue(new QuorlockLockProvider(other).lock(job(HOUR, LONG)).isEmpty());
    }

    @Test
    void lockAtLeastForOutlastsAFailedTaskAndItsClient() {
        assertThrows(ArithmeticException.class, () -> execute(() -> {
            throw new ArithmeticException();
        }));
        assertTrue(provider.lock(job(HOUR, LONG)).isEmpty());
        client.close();
        assertExpiresWithin("job", LONG.dividedBy(2), LONG);
    }

    @Test
    void theLockIsFreeAfterLockAtLeastFor() throws Exception {
        long start = System.nanoTime();
        lock(LONG, Duration.ofSeconds(1)).unlock();
        Await.until("the lock expires", () -> !bed.isHeld("job"));
        assertTrue(System.nanoTime() - start > Duration.ofMillis(990).toNanos());
    }

    @Test
    void lockExtenderReplacesBothDurationsAndKeepsTheFence() {
        execute(() -> {
            long fence = provider.fence("job");
            LockExtender.extendActiveLock(Duration.ofHours(5), Duration.ofHours(3));
            assertExpiresWithin("job", Duration.ofHours(4), Duration.ofHours(5));
            assertEquals(fence, provider.fence("job"));
        });
        assertExpiresWithin("job", Duration.ofHours(2), Duration.ofHours(3).plus(LONG));
        assertThrows(IllegalStateException.class, () -> provider.fence("job"));
    }

    @Test
    void anExtensionReplacesTheLockObject() {
        SimpleLock first = lock(LONG, LONG);
        SimpleLock second = first.extend(LONG, ZERO).orElseThrow();
        assertThrows(IllegalStateException.class, first::unlock);
        assertThrows(IllegalStateException.class, () -> first.extend(LONG, ZERO));
        assertTrue(bed.isHeld("job"));
        second.unlock();
        assertFalse(bed.isHeld("job"));
    }

    @Test
    void anotherThreadCanUnlockEvenIfItIsInterrupted() throws Exception {
        SimpleLock lock = lock(LONG, ZERO);
        Background.run(() -> {
            assertThrowsNaming(IllegalStateException.class, "\"job\"", () -> provider.fence("job"));
            Thread.currentThread().interrupt();
            lock.unlock();
        }).get();
        assertFalse(bed.isHeld("job"));
        assertThrows(IllegalStateException.class, () -> provider.fence("job"));
    }

    @Test
    void aTaskThatLostItsLeaseKeepsItsOldFenceAndCannotAffectTheNextRun() throws Exception {
        QuorlockSimpleLock stale = lock(HOUR, HOUR);
        other.breakLock("job");
        QuorlockSimpleLock next = Background.call(() -> lock(LONG, ZERO)).get();
        assertTrue(provider.fence("job") < next.lease().fence());
        assertTrue(stale.extend(HOUR, HOUR).isEmpty());
        stale.unlock();
        assertExpiresWithin("job", LONG.dividedBy(2), LONG);
        next.unlock();
    }

    @Test
    void anOutageFailsAnAcquireAndAnExtensionButNotAnUnlock() {
        SimpleLock lock = lock(LONG, ZERO);
        bed.ask("kill 0");
        assertInstanceOf(UnavailableException.class, assertThrows(LockException.class, () -> lock.extend(LONG, ZERO)).getCause());
        lock.unlock();
        assertInstanceOf(UnavailableException.class, assertThrows(LockException.class, () -> lock(LONG, ZERO)).getCause());
    }

    @Test
    void badInputIsNamedAndLeavesTheLockUsable() {
        assertThrowsNaming(NullPointerException.class, "client", () -> new QuorlockLockProvider(null));
        assertThrowsNaming(NullPointerException.class, "lockConfiguration", () -> provider.lock(null));
        assertThrowsNaming(NullPointerException.class, "name", () -> provider.fence(null));
        LockException error = assertThrowsNaming(LockException.class, "lockAtMostFor=PT0S", () -> lock(ZERO, ZERO));
        assertInstanceOf(InvalidArgumentException.class, error.getCause());
        SimpleLock lock = lock(LONG, ZERO);
        assertThrowsNaming(NullPointerException.class, "lockAtMostFor", () -> lock.extend(null, ZERO));
        assertThrowsNaming(NullPointerException.class, "lockAtLeastFor", () -> lock.extend(LONG, null));
        assertThrowsNaming(IllegalArgumentException.class, "lockAtLeastFor", () -> lock.extend(LONG, HOUR));
        assertThrowsNaming(IllegalArgumentException.class, "lockAtLeastFor", () -> lock.extend(LONG, LONG.negated()));
        assertThrowsNaming(LockException.class, "lockAtMostFor=PT0S", () -> lock.extend(ZERO, ZERO));
        lock.unlock();
        assertFalse(bed.isHeld("job"));
    }
}
