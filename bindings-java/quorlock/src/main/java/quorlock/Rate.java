package quorlock;

import java.time.Duration;
import org.jspecify.annotations.Nullable;

/** The rate of a {@link RateLimit}: a number of tokens per period. It is immutable, so each method returns a changed copy. */
public final class Rate {
    private final long limit;
    private final Duration per;
    private final @Nullable Long burst;
    private final @Nullable Long batch;
    private final boolean strict;

    private Rate(long limit, Duration per, @Nullable Long burst, @Nullable Long batch, boolean strict) {
        this.limit = limit;
        this.per = per;
        this.burst = burst;
        this.batch = batch;
        this.strict = strict;
    }

    /** Returns a token bucket that refills {@code limit} tokens evenly over {@code per}. A limit of 0 denies every request. */
    public static Rate of(long limit, Duration per) {
        return new Rate(limit, per, null, null, false);
    }

    /** Sets the bucket's capacity: how many tokens can be taken together after an idle time. Defaults to the limit. */
    public Rate burst(long burst) {
        return new Rate(limit, per, burst, batch, strict);
    }

    /** Sets how many tokens a client fetches in one call. It serves later calls from the rest, without the network. Defaults to 1. */
    public Rate batch(long batch) {
        return new Rate(limit, per, burst, batch, strict);
    }

    /** Selects a sliding window, which grants at most the limit in any period. It excludes {@link #burst}, {@link #batch} and a quorum. */
    public Rate strict() {
        return new Rate(limit, per, burst, batch, true);
    }

    @Nullable Object[] arguments() {
        return new @Nullable Object[] {limit, per, burst, batch, strict};
    }

    @Override
    public String toString() {
        return "Rate[" + limit + " per " + per + "]";
    }
}
