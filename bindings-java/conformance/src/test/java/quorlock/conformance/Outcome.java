package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import java.time.Duration;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import quorlock.Lease;
import quorlock.QuorlockException;
import quorlock.StaleFenceException;

/** The result of an actor's step: either a value or an error, and how long the call took. */
record Outcome(@Nullable Object value, @Nullable QuorlockException error, Duration elapsed) {
    static Outcome of(Arguments arguments, Supplier<Object> call) {
        long start = System.nanoTime();
        Object value = null;
        QuorlockException error = null;
        try {
            value = call.get();
        } catch (QuorlockException thrown) {
            error = thrown;
        }
        Duration elapsed = Duration.ofNanos(System.nanoTime() - start);
        arguments.assertAllRead();
        return new Outcome(value, error, elapsed);
    }

    Object success() {
        if (error != null) {
            throw new AssertionError(error.toString(), error);
        }
        return value;
    }

    QuorlockException failure() {
        assertNotNull(error, () -> "expected an error, but the result was " + value);
        return error;
    }

    int attempts() {
        return value instanceof TransactionSteps.Result transaction ? transaction.attempts() : failure().attempts();
    }

    long fence() {
        if (error instanceof StaleFenceException stale) {
            return stale.currentFence();
        }
        return success() instanceof Lease lease ? lease.fence() : assertInstanceOf(Step.Fence.class, value).value();
    }
}
