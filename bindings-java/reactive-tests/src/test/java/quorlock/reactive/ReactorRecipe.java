package quorlock.reactive;

import java.time.Duration;
import java.util.function.Function;
import quorlock.Lease;
import quorlock.Lock;
import reactor.core.publisher.Mono;

final class ReactorRecipe {
    private ReactorRecipe() {}

    static <T> Mono<T> locked(Lock lock, Duration limit, Function<Lease, Mono<T>> work) { // Reactor
        return Mono.deferContextual(context ->
                Mono.fromFuture(lock.callAsync(lease -> work.apply(lease).timeout(limit).contextWrite(context).toFuture())));
    }
}
