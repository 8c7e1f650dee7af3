package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static quorlock.reactive.ReactorRecipe.locked;

import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import quorlock.Lease;
import quorlock.Lock;
import reactor.core.publisher.Mono;

class ReactorTest extends RecipeTest {
    @Override
    <T> CompletableFuture<T> subscribe(Lock lock, Function<Lease, CompletableFuture<T>> work) {
        return locked(lock, lease -> Mono.fromFuture(work.apply(lease))).toFuture();
    }

    @Test
    void eachSubscriptionAcquiresTheLockAndPassesOnItsContext() {
        Mono<String> user = locked(lock, lease -> Mono.deferContextual(context -> Mono.just(context.<String>get("user"))));
        assertEquals(0, client.stats().attempts());
        assertEquals("ada", user.contextWrite(context -> context.put("user", "ada")).block());
        assertEquals("bob", user.contextWrite(context -> context.put("user", "bob")).block());
        assertEquals(2, client.stats().acquired());
    }
}
