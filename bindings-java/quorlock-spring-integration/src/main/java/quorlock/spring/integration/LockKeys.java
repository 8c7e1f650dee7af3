package quorlock.spring.integration;

import static java.util.Objects.requireNonNull;

import java.util.UUID;

/** Converts a registry's key to a lock's name. */
final class LockKeys {
    private LockKeys() {}

    static String name(Object lockKey) {
        requireNonNull(lockKey, "lockKey must not be null");
        if (lockKey instanceof String || lockKey instanceof UUID || lockKey instanceof Integer || lockKey instanceof Long) {
            return lockKey.toString();
        }
        throw new IllegalArgumentException("lockKey must be a String, UUID, Integer or Long, not " + lockKey.getClass().getName());
    }
}
