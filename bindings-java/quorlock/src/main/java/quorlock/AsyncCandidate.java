package quorlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Runs {@link Election#callAsync}: campaigns, runs one term, and repeats that after a loss. */
final class AsyncCandidate<T extends @Nullable Object> {
    private final Supplier<Call<Lease>> campaign;
    private final Function<Lease, ? extends CompletionStage<T>> body;
    private volatile CallFuture<?> term = new CallFuture<>(stage -> {});
    private volatile boolean stopped;

    AsyncCandidate(Supplier<Call<Lease>> campaign, Function<Lease, ? extends CompletionStage<T>> body) {
        this.campaign = campaign;
        this.body = body;
    }

    CallFuture<T> start() {
        CallFuture<T> result = new CallFuture<>(this::onAbandon);
        result.afterwards(() -> stop(result));
        result.follow(lead());
        return result;
    }

    /** A timeout on a derived stage ends only a campaign that is pending. A cancellation also prevents later ones. */
    private void onAbandon(CallFuture<?> stage) {
        term.cancelCall.accept(stage);
        stage.afterwards(() -> {
            if (stage.isCancelled()) {
                stop(stage);
            }
        });
    }

    private void stop(CallFuture<?> stage) {
        stopped = true;
        term.cancelCall.accept(stage);
    }

    private CompletionStage<T> lead() {
        if (stopped) {
            return CompletableFuture.failedFuture(new CancellationException("the election was cancelled"));
        }
        CallFuture<Scope.Outcome<T>> next = campaign.get().startThen(lease -> Scope.<T>runAsync(lease, body, Scope.<T>release(lease)));
        term = next;
        // `stop` may have seen the previous term.
        if (stopped) {
            next.cancel(false);
        }
        return next.<T>thenCompose(ended -> ended.loss() == null ? CompletableFuture.<T>completedFuture(ended.get()) : lead());
    }
}
