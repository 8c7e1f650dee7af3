package quorlock;

import java.time.Duration;
import org.jspecify.annotations.Nullable;

/**
 * The options that locks, elections and jobs share. These objects are immutable, so each method returns a changed copy.
 *
 * <p>The methods accept any value, and the first call that uses the object reports an invalid one. Null selects the default.
 *
 * @param <S> the class that has the options
 */
public abstract sealed class LockOptions<S> permits Lock, Election, RunOnce, ScheduledJobBuilder {
    final Handle client;
    final Values options;

    /** {@code waitTime} is a duration, or infinity. */
    record Values(
            @Nullable Duration ttl, @Nullable Object waitTime, @Nullable Boolean renew, @Nullable Duration maxHold, @Nullable String label) {
        static final Values DEFAULT = new Values(null, null, null, null, null);
    }

    LockOptions(Handle client, Values options) {
        this.client = client;
        this.options = options;
    }

    abstract S with(Values options);

    /** Returns the arguments that every native call on such an object starts with. */
    final @Nullable Object[] clientAndOptions() {
        return new @Nullable Object[] {client, options.ttl, options.waitTime, options.renew, options.maxHold, options.label};
    }

    /** Sets how long the backend keeps the lock if it is not renewed, as after a crash. Defaults to the client's setting, else 30 s. */
    public final S ttl(@Nullable Duration ttl) {
        return with(new Values(ttl, options.waitTime, options.renew, options.maxHold, options.label));
    }

    /**
     * Sets the timeout for acquiring. Zero makes one attempt. Defaults to the client's setting, else no timeout.
     *
     * <p>A nonzero wait that is shorter than a round trip throws {@link UnavailableException}, so use {@link Lock#tryAcquire} if you do not
     * want to wait.
     */
    public final S waitTime(@Nullable Duration waitTime) {
        return with(new Values(options.ttl, waitTime, options.renew, options.maxHold, options.label));
    }

    /** Removes the timeout for acquiring, whatever the client's setting is. */
    public final S waitForever() {
        return with(new Values(options.ttl, Double.POSITIVE_INFINITY, options.renew, options.maxHold, options.label));
    }

    /** Sets whether a watchdog renews the lease every third of its TTL. Defaults to true. */
    public final S renew(boolean renew) {
        return with(new Values(options.ttl, options.waitTime, renew, options.maxHold, options.label));
    }

    /** Sets the time after the grant at which the lease is lost and the lock becomes free. Defaults to no limit. */
    public final S maxHold(@Nullable Duration maxHold) {
        return with(new Values(options.ttl, options.waitTime, options.renew, maxHold, options.label));
    }

    /** Sets a description of the holder, at most 256 bytes. Defaults to the client's setting. */
    public final S label(@Nullable String label) {
        return with(new Values(options.ttl, options.waitTime, options.renew, options.maxHold, Limits.cut(label)));
    }
}
