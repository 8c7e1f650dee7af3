package quorlock.reactive;

import io.smallrye.mutiny.Uni;
import io.vertx.core.Context;
import io.vertx.core.Vertx;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.Executor;
import java.util.function.Function;
import quorlock.Lease;
import quorlock.Lock;

final class MutinyRecipe {
    private MutinyRecipe() {}

    static <T> Uni<T> locked(Lock lock, Duration limit, Function<Lease, Uni<T>> work) { // Mutiny on Vert.x
        return Uni.createFrom().deferred(() -> {
            Context context = Objects.requireNonNull(Vertx.currentContext(), "subscribe on a Vert.x context");
            Executor here = task -> context.runOnContext(ignored -> task.run());
            return Uni.createFrom().completionStage(lock.callAsync(lease ->
                    Uni.createFrom().deferred(() -> work.apply(lease)).runSubscriptionOn(here)
                            .ifNoItem().after(limit).fail().subscribeAsCompletionStage())).emitOn(here);
        });
    }
}
