package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.reactive.ReactorRecipe.locked;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockBusyException;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;

class ReactorTest extends RecipeTest {
    @Override
    <T> CompletableFuture<T> subscribe(Lock lock, Duration limit, Function<Lease, CompletableFuture<T>> work) {
        return locked(lock, limit, lease -> Mono.fromFuture(work.apply(lease))).toFuture();
    }

    @Test
    void onlyATimeoutInsideTheWorkReleasesTheLockOfWorkThatHangs() {
        Mono<String> late = Mono.just("late");
        assertEquals("late", locked(lock, HOUR, lease -> Mono.<String>never().timeout(Duration.ofMillis(1), late)).block());
        assertFalse(client.inspect("stock").held());

        Sinks.One<String> begun = Sinks.one();
        Mono<String> hanging = locked(lock, HOUR, lease -> Mono.<String>never().doOnSubscribe(_ -> begun.emitValue("begun", Sinks.EmitFailureHandler.FAIL_FAST)));
        assertEquals("late", hanging.timeout(begun.asMono(), late).block());
        assertThrows(LockBusyException.class, () -> lock.waitTime(Duration.ofMillis(100)).acquire());
    }

    @Test
    void maxHoldFreesTheLockOfWorkThatHangs() {
        // The other client's long serverTimeout rules out a short maxHold.
        try (Client quick = Client.create("memory://max-hold")) {
            CompletableFuture<Lease> begun = new CompletableFuture<>();
            locked(quick.lock("stock").maxHold(Duration.ofSeconds(2)), HOUR, lease -> Mono.never().doOnSubscribe(_ -> begun.complete(lease)))
                    .subscribe(null, begun::completeExceptionally);
            long fence = begun.join().fence();
            assertTrue(quick.lock("stock").call(Lease::fence) > fence);
        }
    }

    @Test
    void eachSubscriptionAcquiresTheLockAndPassesOnItsContext() {
        Mono<String> user = locked(lock, HOUR, lease -> Mono.deferContextual(context -> Mono.just(context.<String>get("user"))));
        assertEquals(0, client.stats().attempts());
        assertEquals("ada", user.contextWrite(context -> context.put("user", "ada")).block());
        assertEquals("bob", user.contextWrite(context -> context.put("user", "bob")).block());
        assertEquals(2, client.stats().acquired());
    }
}
