package quorlock.shedlock;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import quorlock.Lease;
import quorlock.QuorlockException;

/**
 * Keeps a lock's expiry at the end of {@code lockAtMostFor} until that is near, because ShedLock counts it from the task's start.
 *
 * <p>The watchdog would renew the full TTL after a third of it. So after each quarter, this sets the TTL to the time that is left, down to
 * a last TTL that the watchdog then renews. If a step is late or fails, the watchdog only keeps the lock for longer.
 */
final class Countdown {
    private static final long MIN_LAST_TTL = TimeUnit.SECONDS.toNanos(3);
    private static final long MAX_LAST_TTL = TimeUnit.SECONDS.toNanos(30);

    /** A step blocks for a round trip, so it must not wait for a pool that the program keeps busy. */
    private static final Executor NEW_THREAD = step -> {
        Thread thread = new Thread(null, step, "quorlock-shedlock", 0, false);
        thread.setDaemon(true);
        thread.start();
    };

    private final Lease lease;
    private final long endNanos;
    private final long lastTtl;
    private CompletableFuture<Boolean> timer = new CompletableFuture<>();
    private boolean stopped;

    private Countdown(Lease lease, long startNanos, long lockAtMostFor) {
        this.lease = lease;
        endNanos = startNanos + lockAtMostFor;
        lastTtl = Math.max(MIN_LAST_TTL, Math.min(lockAtMostFor / 3, MAX_LAST_TTL));
    }

    static Countdown start(Lease lease, long startNanos, Duration lockAtMostFor) {
        Countdown countdown = new Countdown(lease, startNanos, lockAtMostFor.toNanos());
        countdown.schedule(lockAtMostFor.toNanos());
        return countdown;
    }

    @SuppressWarnings("FutureReturnValueIgnored")
    private synchronized void schedule(long ttl) {
        if (ttl > lastTtl) {
            timer = new CompletableFuture<Boolean>().completeOnTimeout(true, Math.min(ttl / 4, ttl - lastTtl), TimeUnit.NANOSECONDS);
            timer.thenRunAsync(this::step, NEW_THREAD);
        }
    }

    private synchronized void step() {
        if (stopped || !lease.held()) {
            return;
        }
        long ttl = Math.max(endNanos - System.nanoTime(), lastTtl);
        try {
            lease.extend(Duration.ofMillis(TimeUnit.NANOSECONDS.toMillis(ttl)));
        } catch (QuorlockException error) {
            // The watchdog reports an outage or a loss.
        }
        schedule(ttl);
    }

    /** Extends the lease, and returns the countdown that replaces this one. This one goes on if the extension fails. */
    synchronized Countdown replace(Duration lockAtMostFor) {
        long now = System.nanoTime();
        lease.extend(lockAtMostFor);
        stop();
        return start(lease, now, lockAtMostFor);
    }

    synchronized void stop() {
        stopped = true;
        timer.cancel(false);
    }
}
