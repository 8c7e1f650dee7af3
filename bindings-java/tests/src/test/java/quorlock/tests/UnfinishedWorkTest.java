package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import quorlock.InvalidArgumentException;

class UnfinishedWorkTest extends ServerTest {
    private void assertRefused(Executable call) {
        String message = assertThrows(InvalidArgumentException.class, call).getMessage();
        assertTrue(message.contains("returned an unfinished"), message);
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    void unfinishedWorkIsRefused() {
        assertRefused(() -> client.lock("job").call(lease -> new CompletableFuture<String>()));
        assertRefused(() -> client.election("job").call(lease -> new FutureTask<>(() -> 1)));
        assertRefused(() -> joinOrThrow(client.lock("job").callAsync(lease -> CompletableFuture.completedFuture(Stream.of(1)))));
    }

    @Test
    void aFinishedFutureAndWorkInsideAListAreReturned() {
        assertTrue(client.lock("job").call(lease -> CompletableFuture.completedStage(1)).toCompletableFuture().isDone());
        assertEquals(1, client.lock("job").call(lease -> List.of(new CompletableFuture<String>())).size());
    }
}
