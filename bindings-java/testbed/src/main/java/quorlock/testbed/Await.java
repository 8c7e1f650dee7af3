package quorlock.testbed;

import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/** Waits for what a test can observe. */
public final class Await {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final Duration MAX_PAUSE = Duration.ofMillis(10);

    private Await() {}

    /** Polls {@code condition}, and fails if it is still false after a minute. */
    public static void until(String description, BooleanSupplier condition) {
        long start = System.nanoTime();
        for (long pause = 100_000; !condition.getAsBoolean(); pause = Math.min(2 * pause, MAX_PAUSE.toNanos())) {
            if (System.nanoTime() - start > TIMEOUT.toNanos()) {
                throw new AssertionError("timed out waiting until " + description);
            }
            LockSupport.parkNanos(pause);
        }
    }
}
