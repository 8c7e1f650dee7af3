package quorlock.testbed;

import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/** Waits for what a test can observe. */
public final class Await {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    private Await() {}

    /** Polls {@code condition}, and fails if it is still false after a minute. */
    public static void until(String description, BooleanSupplier condition) {
        long start = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() - start > TIMEOUT.toNanos()) {
                throw new AssertionError("timed out waiting until " + description);
            }
            LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
        }
    }
}
