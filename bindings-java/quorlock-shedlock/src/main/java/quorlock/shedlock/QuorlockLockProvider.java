package quorlock.shedlock;

import static java.util.Objects.requireNonNull;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.jspecify.annotations.Nullable;
import quorlock.Client;
import quorlock.Lease;
import quorlock.LockBusyException;
import quorlock.QuorlockException;
import quorlock.RunOnce;

/**
 * A ShedLock provider whose tasks have a fencing token. It is thread-safe.
 *
 * <ul>
 *   <li>After a crash, the lock is free {@code lockAtMostFor} after the task's start. A task that runs for longer keeps the lock, because
 *       a watchdog renews it in steps of at most 30 s. So does one that hangs, unless you set a {@code maxHold}.
 *   <li>{@code lockAtLeastFor} keeps the lock taken after the task has succeeded or failed, even if the process exits.
 * </ul>
 *
 * <p>A task is not interrupted if its lease is lost. Pass {@link #fence} with its writes, and check {@link #lease} between its steps.
 *
 * <p>{@code lockAtMostFor} is the first TTL, so the limits of a TTL apply, and on ZooKeeper those of a session. {@code LockExtender}
 * replaces both durations, counted from that call, and keeps the fencing token.
 */
public final class QuorlockLockProvider implements ExtensibleLockProvider {
    private final Client client;
    private final Function<LockConfiguration, @Nullable Duration> maxHold;
    private final Map<Owner, Lease> leases = new ConcurrentHashMap<>();

    /** The thread is part of the key, so that a task which has lost its lease cannot get the fencing token of the next run. */
    private record Owner(Thread thread, String name) {}

    /** Creates a provider. It never closes the client. */
    public QuorlockLockProvider(Client client) {
        this(client, task -> null);
    }

    /**
     * Creates a provider that bounds a hung task. When its time is up, the task loses its lease, and the next run may overlap with it.
     *
     * @param maxHold returns how long a task may keep its lock, or null for no limit. No extension goes beyond it. Pass
     *     {@code LockConfiguration::getLockAtMostFor} for the behavior of ShedLock's own providers.
     */
    public QuorlockLockProvider(Client client, Function<LockConfiguration, @Nullable Duration> maxHold) {
        this.client = requireNonNull(client, "client must not be null");
        this.maxHold = requireNonNull(maxHold, "maxHold must not be null");
    }

    /**
     * Makes one attempt to acquire the lock. Returns a {@link QuorlockSimpleLock}, or an empty result if the lock is taken.
     *
     * @throws LockException if the servers are unavailable, the client is closed or a setting is invalid. Its cause is quorlock's error.
     */
    @Override
    public Optional<SimpleLock> lock(LockConfiguration lockConfiguration) {
        String name = requireNonNull(lockConfiguration, "lockConfiguration must not be null").getName();
        RunOnce job = client.runOnce(name, Duration.ZERO)
                .ttl(lockConfiguration.getLockAtMostFor())
                .maxHold(maxHold.apply(lockConfiguration))
                .atLeastFor(lockConfiguration.getLockAtLeastFor())
                .waitTime(Duration.ZERO);
        long startNanos = System.nanoTime();
        try {
            // A job that keeps no result always starts.
            Lease lease = ((RunOnce.Started) job.begin()).lease();
            Owner owner = new Owner(Thread.currentThread(), name);
            leases.put(owner, lease);
            Countdown countdown = Countdown.start(lease, startNanos, lockConfiguration.getLockAtMostFor());
            return Optional.of(new QuorlockSimpleLock(job, lease, startNanos, countdown, () -> leases.remove(owner, lease)));
        } catch (LockBusyException busy) {
            return Optional.empty();
        } catch (QuorlockException error) {
            throw QuorlockSimpleLock.failure(lockConfiguration, error);
        }
    }

    /**
     * Returns the fencing token of the task that this thread is running under the lock {@code name}.
     *
     * @throws IllegalStateException if this thread has not acquired that lock from this provider, or it was unlocked
     */
    public long fence(String name) {
        return lease(name).fence();
    }

    /**
     * Returns the lease of the task that this thread is running under the lock {@code name}. You can pass it to other threads, but leave
     * its release to ShedLock.
     *
     * @throws IllegalStateException if this thread has not acquired that lock from this provider, or it was unlocked
     */
    public Lease lease(String name) {
        Lease lease = leases.get(new Owner(Thread.currentThread(), requireNonNull(name, "name must not be null")));
        if (lease == null) {
            throw new IllegalStateException("the current thread is not running a task under the lock \"" + name + "\"");
        }
        return lease;
    }
}
