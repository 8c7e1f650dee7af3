package quorlock.shedlock;

import static java.util.Objects.requireNonNull;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import quorlock.Lease;
import quorlock.LockLostException;
import quorlock.QuorlockException;
import quorlock.RunOnce;
import quorlock.UnavailableException;

/** A lock that a {@link QuorlockLockProvider} has acquired. Any thread can extend or unlock it. */
public final class QuorlockSimpleLock implements SimpleLock {
    private static final System.Logger LOGGER = System.getLogger("quorlock");

    private final RunOnce job;
    private final Lease lease;
    private final long startNanos;
    private final Countdown countdown;
    private final Runnable onUnlock;
    private final AtomicBoolean valid = new AtomicBoolean(true);

    QuorlockSimpleLock(RunOnce job, Lease lease, long startNanos, Countdown countdown, Runnable onUnlock) {
        this.job = job;
        this.lease = lease;
        this.startNanos = startNanos;
        this.countdown = countdown;
        this.onUnlock = onUnlock;
    }

    /** Returns the lease, which has the fencing token. Release it only by {@link #unlock}. */
    public Lease lease() {
        return lease;
    }

    /**
     * Releases the lock, which stays taken for the rest of {@code lockAtLeastFor}. This ignores interrupts.
     *
     * <p>A lost lease is logged as a warning. ShedLock calls this in a finally block, where an exception would replace the task's own.
     *
     * @throws IllegalStateException if this object was already unlocked or extended
     */
    @Override
    public void unlock() {
        invalidate();
        onUnlock.run();
        countdown.stop();
        try (lease) {
            job.finish(lease, null);
        } catch (UnavailableException unconfirmed) {
            // The task has run under the lock, and the lock expires by itself.
        } catch (QuorlockException error) {
            LOGGER.log(System.Logger.Level.WARNING, "the task was not protected to its end: " + error.getMessage());
        }
    }

    /**
     * Replaces both durations, counted from now. Returns the object that replaces this one, with the same fencing token, or an empty result
     * if the lease was lost. Unless the call succeeds, you must still unlock this object.
     *
     * @throws LockException if the servers did not confirm the extension, or {@code lockAtMostFor} is not a valid TTL
     * @throws IllegalArgumentException if a duration is negative, or {@code lockAtLeastFor} is the longer one
     * @throws IllegalStateException if this object was already unlocked or extended
     */
    @Override
    public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
        requireNonNull(lockAtMostFor, "lockAtMostFor must not be null");
        if (requireNonNull(lockAtLeastFor, "lockAtLeastFor must not be null").isNegative()) {
            throw new IllegalArgumentException("lockAtLeastFor = " + lockAtLeastFor + ": must not be negative");
        }
        LockConfiguration configuration = new LockConfiguration(Instant.now(), job.name(), lockAtMostFor, lockAtLeastFor);
        invalidate();
        Countdown next;
        try {
            next = countdown.replace(lockAtMostFor);
        } catch (QuorlockException error) {
            valid.set(true);
            if (error instanceof LockLostException) {
                return Optional.empty();
            }
            throw failure(configuration, error);
        }
        // The job counts its minimum time from the acquire.
        RunOnce extended = job.atLeastFor(lockAtLeastFor.isZero() ? null : lockAtLeastFor.plusNanos(System.nanoTime() - startNanos));
        return Optional.of(new QuorlockSimpleLock(extended, lease, startNanos, next, onUnlock));
    }

    private void invalidate() {
        if (!valid.getAndSet(false)) {
            throw new IllegalStateException("the lock \"" + job.name() + "\" was already unlocked or extended");
        }
    }

    /** Adds the configuration to the message, because quorlock's errors refer to {@code lockAtMostFor} as {@code ttl}. */
    static LockException failure(LockConfiguration configuration, QuorlockException error) {
        return new LockException(error.getMessage() + "; " + configuration, error);
    }
}
