package quorlock.adapters;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.integration.util.CheckedRunnable;
import quorlock.InvalidArgumentException;
import quorlock.LockLostException;
import quorlock.spring.integration.QuorlockLockRegistry;

@SuppressWarnings("LockNotBeforeTry")
class LockRegistryTest extends WithRedis {
    private QuorlockLockRegistry registry;

    @BeforeEach
    void createRegistry() {
        registry = new QuorlockLockRegistry(client);
    }

    @Test
    void aKeyIsTheLockWithItsString() {
        for (Object key : List.of("a", UUID.randomUUID(), 7, 8L)) {
            registry.obtain(key).lock();
            assertTrue(other.lock(key.toString()).tryAcquire().isEmpty());
            registry.obtain(key.toString()).unlock();
            assertFalse(bed.isHeld(key.toString()));
        }
    }

    @Test
    void nothingRefersToAKeyAfterItsUnlock() throws Exception {
        registry.obtain("outer").lock();
        WeakReference<String> reference = lockAndUnlock(UUID.randomUUID().toString());
        // The dispatcher's thread may still refer to its last call.
        registry.obtain("outer").lease().confirm();
        awaitCollected(reference);
        assertEquals(1, registry.obtain("outer").getHoldCount());
        registry.obtain("outer").unlock();
    }

    private WeakReference<String> lockAndUnlock(String key) {
        registry.obtain(key).lock();
        registry.obtain(key).unlock();
        return new WeakReference<>(key);
    }

    @Test
    void theFirstAcquireSetsTheTtl() throws Exception {
        registry.obtain("a").lock(LONG);
        registry.obtain("a").lock(Duration.ofSeconds(1));
        assertTrue(registry.obtain("b").tryLock(ChronoUnit.FOREVER.getDuration(), LONG));
        assertFalse(new QuorlockLockRegistry(other).obtain("b").tryLock(Duration.ofSeconds(Long.MIN_VALUE), LONG));
        for (String key : List.of("a", "a", "b")) {
            assertExpiresWithin(key, LONG.dividedBy(2), LONG);
            registry.obtain(key).unlock();
        }
    }

    @Test
    void aLockOutlivesItsTtl() throws Exception {
        registry.obtain("a").lock(Duration.ofSeconds(6));
        assertFalse(new QuorlockLockRegistry(other).obtain("a").tryLock(Duration.ofSeconds(7), LONG));
        registry.obtain("a").unlock();
    }

    @Test
    void executeLockedReleasesAfterAFailure() {
        CheckedRunnable<IOException> failing = () -> {
            assertTrue(bed.isHeld("a"));
            throw new IOException();
        };
        assertThrows(IOException.class, () -> registry.executeLocked("a", failing));
        assertFalse(bed.isHeld("a"));
    }

    @Test
    void executeLockedReportsALoss() {
        assertThrows(LockLostException.class, () -> registry.executeLocked("a", () -> other.breakLock("a")));
        assertEquals(0, registry.obtain("a").getHoldCount());
    }

    @Test
    void badInputIsNamed() {
        assertThrowsNaming(NullPointerException.class, "client", () -> new QuorlockLockRegistry(null));
        assertThrowsNaming(NullPointerException.class, "lockKey", () -> registry.obtain(null));
        assertThrowsNaming(IllegalArgumentException.class, "lockKey", () -> registry.obtain(new Object()));
        assertThrowsNaming(NullPointerException.class, "ttl", () -> registry.obtain("a").lock(null));
        assertThrowsNaming(NullPointerException.class, "waitTime", () -> registry.obtain("a").tryLock(null, LONG));
        assertThrowsNaming(InvalidArgumentException.class, "ttl", () -> registry.obtain("a").lock(LONG.negated()));
    }
}
