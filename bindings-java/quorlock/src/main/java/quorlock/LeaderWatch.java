package quorlock;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** Reports the leaders of an {@link Election}. It polls once per second while you wait, so it may miss a shorter term. */
public final class LeaderWatch {
    private final Handle handle;

    LeaderWatch(Handle handle) {
        this.handle = handle;
    }

    /**
     * Waits for the next change of leader or term, and retries through outages. The first call returns the current state.
     *
     * @return the new leader, or an empty result if nobody leads
     */
    public Optional<LockInfo> next() {
        return new Call<>("leaderWatch.next", LockInfo::readOptional, handle).await();
    }

    /** The asynchronous form of {@link #next}. */
    public CompletableFuture<Optional<LockInfo>> nextAsync() {
        return new Call<>("leaderWatch.next", LockInfo::readOptional, handle).start();
    }
}
