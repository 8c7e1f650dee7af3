package quorlock.conformance;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;

/** Runs work on other threads, and waits for its results. */
final class Background {
    /** Longer than any scenario, so that only a hang reaches it. */
    private static final Duration TIMEOUT = Duration.ofMinutes(3);

    private Background() {}

    static Thread daemon(Runnable work) {
        Thread thread = new Thread(work);
        thread.setDaemon(true);
        return thread;
    }

    /** Runs {@code work} on a new thread. */
    static <T> Future<T> start(Callable<T> work) {
        FutureTask<T> task = new FutureTask<>(work);
        daemon(task).start();
        return task;
    }

    /** Returns the future's value, or throws its own exception. */
    static <T> T await(Future<T> future) {
        return await(future, () -> "a call");
    }

    /** Like {@link #await(Future)}. After a timeout, {@code position} describes what hangs. */
    static <T> T await(Future<T> future, Supplier<String> position) {
        try {
            return future.get(TIMEOUT.toSeconds(), TimeUnit.SECONDS);
        } catch (ExecutionException failed) {
            if (failed.getCause() instanceof RuntimeException unchecked) {
                throw unchecked;
            }
            if (failed.getCause() instanceof Error error) {
                throw error;
            }
            throw new IllegalStateException(failed);
        } catch (InterruptedException | TimeoutException error) {
            String message = position.get() + ": gave up waiting: " + error;
            future.cancel(true);
            throw new IllegalStateException(message, error);
        }
    }
}
