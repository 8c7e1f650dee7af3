package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.smallrye.mutiny.Uni;
import java.util.List;
import kotlinx.coroutines.CompletableDeferredKt;
import kotlinx.coroutines.Job;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import reactor.core.publisher.Mono;

class ForeignFutureTest {
    @Test
    void anotherLibrarysUnfinishedWorkIsRefused() {
        List<Object> unfinished = List.of(
                io.vertx.core.Promise.promise().future(),
                CompletableDeferredKt.CompletableDeferred((Job) null),
                scala.concurrent.Promise.apply().future(),
                Mono.never(),
                Uni.createFrom().nothing());
        try (Client client = Client.create("memory://futures")) {
            for (Object work : unfinished) {
                assertThrows(InvalidArgumentException.class, () -> client.lock("job").call(lease -> work), work.getClass().getName());
            }
        }
    }

    @Test
    void anotherLibrarysFinishedFutureIsReturned() {
        List<Object> finished = List.of(
                io.vertx.core.Future.succeededFuture(1), CompletableDeferredKt.CompletableDeferred(1), scala.concurrent.Future.successful(1));
        try (Client client = Client.create("memory://finished")) {
            for (Object future : finished) {
                assertSame(future, client.lock("job").call(lease -> future));
            }
        }
    }
}
