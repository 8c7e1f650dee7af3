package quorlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.jspecify.annotations.Nullable;

/** The calls of one asynchronous operation. No further one starts once the program has cancelled the result, or that has timed out. */
final class Steps {
    private volatile boolean stopped;

    <T extends @Nullable Object> CompletableFuture<T> start(Call<T> call) {
        return stopped ? CompletableFuture.failedFuture(new CancellationException("the call was cancelled")) : call.start();
    }

    /** Returns the future for the program, which completes as {@code last} does. */
    <T extends @Nullable Object> CompletableFuture<T> resultOf(CompletionStage<T> last) {
        CallFuture<T> result = new CallFuture<>(stage -> stopped = true);
        result.follow(last);
        return result;
    }
}
