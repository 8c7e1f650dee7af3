package quorlock;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * A future that cancels its call if the program completes it first.
 *
 * <p>A derived stage does so too. Otherwise {@code acquireAsync().thenApply(f).orTimeout(…)} would leave a lease that nobody receives.
 * It never cancels the stages in between, whose work may be running under the lock.
 */
final class CallFuture<T extends @Nullable Object> extends CompletableFuture<T> {
    /** Cancels the call if it is still pending. It gets the stage that the program is about to complete. */
    final Consumer<CallFuture<?>> cancelCall;

    CallFuture(Consumer<CallFuture<?>> cancelCall) {
        this.cancelCall = cancelCall;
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

    @SuppressWarnings("FutureReturnValueIgnored")
    void afterwards(Runnable action) {
        whenComplete((value, error) -> action.run());
    }

    static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }

    @Override
    public <U extends @Nullable Object> CallFuture<U> newIncompleteFuture() {
        return new CallFuture<>(cancelCall);
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        abandon();
        return super.cancel(mayInterruptIfRunning);
    }

    @Override
    public boolean complete(T value) {
        abandon();
        return super.complete(value);
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        Objects.requireNonNull(error);
        abandon();
        return super.completeExceptionally(error);
    }

    /** This comes before the completion, which runs the program's callbacks. The call could get its lock while a slow one runs. */
    private void abandon() {
        if (!isDone()) {
            cancelCall.accept(this);
        }
    }
}
