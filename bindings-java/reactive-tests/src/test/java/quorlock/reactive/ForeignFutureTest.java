package quorlock.reactive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static quorlock.testbed.Await.until;

import io.smallrye.mutiny.Uni;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import kotlinx.coroutines.CompletableDeferredKt;
import kotlinx.coroutines.Job;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import reactor.core.publisher.Mono;

class ForeignFutureTest {
    @Test
    void aBodyThatReturnsAnotherLibrarysFutureGetsAWarning() {
        List<String> names = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("quorlock");
        logger.setFilter(record -> record.getMessage().contains("unfinished work")
                && names.add(record.getMessage().replaceAll(".* name=(\\w+) .*", "$1")));
        try (Client client = Client.create("memory://futures")) {
            client.lock("vertx").call(lease -> io.vertx.core.Promise.promise().future());
            client.lock("kotlin").call(lease -> CompletableDeferredKt.CompletableDeferred((Job) null));
            client.lock("scala").call(lease -> scala.concurrent.Promise.apply().future());
            client.lock("reactor").call(lease -> Mono.never());
            client.lock("mutiny").call(lease -> Uni.createFrom().nothing());
            client.lock("java").call(lease -> new CompletableFuture<String>()).complete("done");
            until("the last warning is logged", () -> names.contains("java"));
            assertEquals(List.of("vertx", "kotlin", "scala", "reactor", "mutiny", "java"), names);
        } finally {
            logger.setFilter(null);
        }
    }
}
