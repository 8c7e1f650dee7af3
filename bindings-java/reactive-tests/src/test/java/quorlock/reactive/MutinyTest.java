package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static quorlock.reactive.MutinyRecipe.locked;

import io.smallrye.mutiny.Uni;
import io.vertx.core.Context;
import io.vertx.core.Vertx;
import io.vertx.core.internal.ContextInternal;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import quorlock.Lease;
import quorlock.Lock;

class MutinyTest extends RecipeTest {
    private final Vertx vertx = Vertx.vertx();
    /** Quarkus gives each request such a duplicate, and Hibernate Reactive keeps its session there. */
    private final Context request = ((ContextInternal) vertx.getOrCreateContext()).duplicate();

    @AfterEach
    void closeVertx() {
        vertx.close().await();
    }

    private <T> CompletableFuture<T> subscribeInRequest(Uni<T> uni) {
        CompletableFuture<CompletableFuture<T>> subscribed = new CompletableFuture<>();
        request.runOnContext(ignored -> subscribed.complete(uni.subscribeAsCompletionStage()));
        return subscribed.join();
    }

    @Override
    <T> CompletableFuture<T> subscribe(Lock lock, Duration limit, Function<Lease, CompletableFuture<T>> work) {
        return subscribeInRequest(locked(lock, limit, lease -> Uni.createFrom().completionStage(work.apply(lease))));
    }

    @Test
    void theWorkAndWhatFollowsItRunOnTheSubscribersContext() {
        Uni<List<Context>> contexts = locked(lock, HOUR, lease -> Uni.createFrom().item(Vertx.currentContext()))
                .map(ofWork -> List.of(ofWork, Vertx.currentContext()));
        assertEquals(0, client.stats().attempts());
        assertEquals(List.of(request, request), subscribeInRequest(contexts).join());
    }

    @Test
    void aSubscriberWithoutAContextFailsBeforeTheAcquire() {
        assertThrows(NullPointerException.class, () -> locked(lock, HOUR, lease -> Uni.createFrom().voidItem()).await().indefinitely());
        assertEquals(0, client.stats().attempts());
    }
}
