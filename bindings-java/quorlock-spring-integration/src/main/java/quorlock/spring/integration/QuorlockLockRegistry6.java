package quorlock.spring.integration;

import static java.util.Objects.requireNonNull;

import org.springframework.integration.support.locks.LockRegistry;
import quorlock.Client;
import quorlock.locks.QuorlockReentrantLock;

/** Like {@link QuorlockLockRegistry}, for Spring Integration 6 (Spring Boot 3), which has no {@code DistributedLock}. */
@SuppressWarnings({"rawtypes", "unchecked"}) // In version 6, the interface has no type parameter.
public final class QuorlockLockRegistry6 implements LockRegistry {
    private final Client client;

    /** Creates a registry with the client's TTL and key prefix. It never closes the client. */
    public QuorlockLockRegistry6(Client client) {
        this.client = requireNonNull(client, "client must not be null");
    }

    /** Like {@link QuorlockLockRegistry#obtain}. */
    @Override
    public QuorlockReentrantLock obtain(Object lockKey) {
        return new QuorlockReentrantLock(client, LockKeys.name(lockKey));
    }
}
