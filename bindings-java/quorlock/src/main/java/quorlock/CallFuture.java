package quorlock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A future that cancels its call if the program completes it first.
 *
 * <p>A derived stage does so too. Otherwise {@code acquireAsync().thenApply(f).orTimeout(…)} would leave a lease that nobody receives.
 */
final class CallFuture<T extends @Nullable Object> extends CompletableFuture<T> {
    private final Runnable onAbandon;

    CallFuture(Runnable onAbandon) {
        this.onAbandon = onAbandon;
    }

    boolean succeed(T value) {
        return super.complete(value);
    }

    void fail(Throwable error) {
        super.completeExceptionally(error);
    }

    /** Completes this future as {@code source} completes. */
    @SuppressWarnings("FutureReturnValueIgnored")
    void follow(CompletionStage<T> source) {
        source.whenComplete((value, error) -> {
            if (error == null) {
                succeed(value);
            } else {
                fail(unwrap(error));
            }
        });
    }

    /** Like {@code thenCompose}, but cancelling the result only cancels this call, and never keeps {@code next} from getting its value. */
    <U extends @Nullable Object> CallFuture<U> andThen(Function<T, CompletionStage<U>> next) {
        CallFuture<U> result = newIncompleteFuture();
        result.follow(thenCompose(next));
        return result;
    }

    static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }

    @Override
    public <U extends @Nullable Object> CallFuture<U> newIncompleteFuture() {
        return new CallFuture<>(() -> cancel(false));
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        return abandonIf(super.cancel(mayInterruptIfRunning));
    }

    @Override
    public boolean complete(T value) {
        return abandonIf(super.complete(value));
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        return abandonIf(super.completeExceptionally(error));
    }

    private boolean abandonIf(boolean completed) {
        if (completed) {
            onAbandon.run();
        }
        return completed;
    }
}
