package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class UnfinishedWorkTest extends ServerTest {
    @Test
    void unfinishedWorkIsReturnedWithOneWarningForEachBody() {
        List<String> names = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("quorlock");
        logger.setFilter(record -> record.getMessage().contains("unfinished work")
                && names.add(record.getMessage().replaceAll(".* name=(\\w+) .*", "$1")));
        try {
            for (int i = 0; i < 2; i++) {
                assertEquals(List.of(1), client.lock("value").call(lease -> List.of(1)));
                assertTrue(client.lock("done").call(lease -> CompletableFuture.completedStage(1)).toCompletableFuture().isDone());
                assertFalse(client.lock("future").call(lease -> new CompletableFuture<String>()).isDone());
                assertFalse(client.election("task").call(lease -> new FutureTask<>(() -> 1)).isDone());
            }
            assertEquals(1, client.lock("stream").callAsync(lease -> CompletableFuture.completedFuture(Stream.of(1))).join().count());
            until("the last warning is logged", () -> names.contains("stream"));
            assertEquals(List.of("future", "task", "stream"), names);
        } finally {
            logger.setFilter(null);
        }
    }
}
