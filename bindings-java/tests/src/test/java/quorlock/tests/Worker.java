package quorlock.tests;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;

/** Runs a function on a thread of its own. */
final class Worker<T> {
    final Thread thread;
    final CompletableFuture<T> result = new CompletableFuture<>();

    Worker(Callable<T> function) {
        thread = new Thread(() -> {
            try {
                result.complete(function.call());
            } catch (Throwable error) {
                result.completeExceptionally(error);
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    /** Waits until the thread has ended. */
    T join() throws InterruptedException {
        thread.join();
        return result.join();
    }
}
