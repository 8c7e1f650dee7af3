package quorlock;

import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * A run of a {@link ScheduledJob} that has started.
 *
 * <p>{@link ScheduledJob#run} ends it for you. After {@link ScheduledJob#begin}, call {@link #succeed} or {@link #fail}, and close the
 * lease in any case. If the lease ends without either, the run counts as lost.
 */
public final class JobRun implements ScheduledJob.Begun {
    private final Lease lease;
    private final Instant tick;
    private final Optional<Instant> lastTick;
    private final int attempt;
    private final Handle handle;

    JobRun(Handle client, Fields fields) {
        lease = new Lease(client, fields);
        tick = fields.instant();
        lastTick = fields.optional(Fields::instant);
        attempt = fields.integer();
        handle = new Handle(fields.id(), client);
    }

    /** Returns the run's lease, which has its fencing token. */
    public Lease lease() {
        return lease;
    }

    /** Returns the scheduled time that this run is for. */
    public Instant tick() {
        return tick;
    }

    /** Returns the last tick that has succeeded, so that the run can catch up on those in between. */
    public Optional<Instant> lastTick() {
        return lastTick;
    }

    /** Returns which attempt at this tick it is, from 1. */
    public int attempt() {
        return attempt;
    }

    /**
     * Records that the tick has succeeded, and then releases the lease. This ignores interrupts.
     *
     * @throws LockLostException if the lease ended before that was recorded. The tick may run again.
     */
    public void succeed() {
        endCall(null).await();
    }

    /** The asynchronous form of {@link #succeed}. Cancelling it does not stop it. */
    public CompletableFuture<@Nullable Void> succeedAsync() {
        return endCall(null).start();
    }

    /** Like {@link #succeed}, but records a failure, so that a waiting machine takes over. Only the class of {@code error} is stored. */
    public void fail(Throwable error) {
        endCall(Errors.notNull("error", error)).await();
    }

    /** The asynchronous form of {@link #fail}. Cancelling it does not stop it. */
    public CompletableFuture<@Nullable Void> failAsync(Throwable error) {
        return Errors.<@Nullable Void>ifNotNull("error", error, () -> endCall(error).start());
    }

    Call<@Nullable Void> endCall(@Nullable Throwable error) {
        String type = error == null ? null : error.getClass().getName();
        return lease.<@Nullable Void>ending("scheduled.end", fields -> null, handle, lease.handle, type);
    }

    @Override
    public String toString() {
        return "JobRun[name=" + lease.name() + ", tick=" + tick + ", attempt=" + attempt + ", fence=" + lease.fence() + "]";
    }
}
