package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static quorlock.testbed.Await.until;

import io.smallrye.mutiny.Uni;
import java.time.Duration;
import java.util.List;
import kotlinx.coroutines.CompletableDeferred;
import kotlinx.coroutines.CompletableDeferredKt;
import kotlinx.coroutines.Job;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.LockBusyException;
import reactor.core.publisher.Mono;

class ForeignFutureTest {
    @Test
    void anotherLibrarysLazyWorkIsRefused() {
        try (Client client = Client.create("memory://lazy")) {
            for (Object work : List.of(Mono.never(), Uni.createFrom().nothing())) {
                assertThrows(InvalidArgumentException.class, () -> client.lock("job").call(lease -> work), work.getClass().getName());
                assertFalse(client.inspect("job").held());
            }
        }
    }

    @Test
    void anotherLibrarysPendingFutureIsRefusedAndKeepsTheLockUntilItCompletes() {
        io.vertx.core.Promise<Integer> vertx = io.vertx.core.Promise.promise();
        CompletableDeferred<Integer> kotlin = CompletableDeferredKt.CompletableDeferred((Job) null);
        scala.concurrent.Promise<Integer> promise = scala.concurrent.Promise.apply();
        assertHeldUntil(vertx.future(), () -> vertx.complete(1));
        assertHeldUntil(kotlin, () -> kotlin.complete(1));
        assertHeldUntil(promise.future(), () -> promise.success(1));
    }

    private static void assertHeldUntil(Object future, Runnable finish) {
        try (Client client = Client.create("memory://futures")) {
            assertThrows(InvalidArgumentException.class, () -> client.lock("job").call(lease -> future));
            assertThrows(LockBusyException.class, () -> client.lock("job").waitTime(Duration.ofMillis(100)).acquire());
            finish.run();
            until("the lock is released", () -> !client.inspect("job").held());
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
