package quorlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.jspecify.annotations.Nullable;

/** The calls of one asynchronous operation. No further one starts once the program has cancelled the result, or that has timed out. */
final class Steps {
    private final CompletableFuture<CallFuture<?>> stopped = new CompletableFuture<>();

    <T extends @Nullable Object> CompletableFuture<T> start(Call<T> call) {
        return stopped.isDone() ? CompletableFuture.failedFuture(new CancellationException("the call was cancelled")) : call.start();
    }

    /** Runs {@code action} after the program has cancelled the result, or that has timed out. Any earlier, it could replace that error. */
    @SuppressWarnings("FutureReturnValueIgnored")
    void onStop(Runnable action) {
        stopped.thenAccept(stage -> stage.afterwards(action));
    }

    /** Returns the future for the program, which completes as {@code last} does. */
    <T extends @Nullable Object> CompletableFuture<T> resultOf(CompletionStage<T> last) {
        CallFuture<T> result = new CallFuture<>(stopped::complete);
        result.follow(last);
        return result;
    }
}
