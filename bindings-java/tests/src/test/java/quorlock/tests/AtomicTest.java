package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.InterruptedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import quorlock.Atomic;
import quorlock.InvalidArgumentException;
import quorlock.Replacement;
import quorlock.Reply;
import quorlock.testbed.Await;

/** What the conformance scenarios do not cover: Java's types, interrupts and futures. */
class AtomicTest extends ServerTest {
    @Test
    void concurrentTransactionsOfTwoClientsLoseNoUpdate() {
        List<CompletableFuture<Long>> results = IntStream.range(0, 100)
                .mapToObj(i -> (i % 2 == 0 ? client : other).atomic().transaction(List.of("n")).waitTime(TTL).maxAttempts(10_000)
                        .callAsync(tx -> tx.getAsync("n").thenApply(value -> {
                            long next = Long.parseLong(value.orElse("0")) + 1;
                            tx.queue("SET", "n", next);
                            return next;
                        })))
                .toList();
        assertEquals(100, results.stream().map(CompletableFuture::join).distinct().count());
        assertTrue(client.atomic().compareAndSet("n", "100", null));
    }

    @Test
    void cancelledTransactionsFreeTheirConnectionsWhileTheirBodiesHang() {
        List<CompletableFuture<String>> bodies = new ArrayList<>();
        // A client has 64 connections for transactions.
        for (int i = 0; i < 70; i++) {
            CompletableFuture<String> work = new CompletableFuture<>();
            CompletableFuture<Integer> started = new CompletableFuture<>();
            bodies.add(work);
            CompletableFuture<String> result = client.atomic().transaction(List.of("k" + i)).callAsync(tx -> {
                started.complete(tx.attempt());
                return work;
            });
            assertEquals(1, CompletableFuture.anyOf(started, result).join());
            assertTrue(result.cancel(false));
        }
        assertTrue(bodies.stream().noneMatch(CompletableFuture::isDone));
    }

    @Test
    void aBodyDoesNotRunAgainAfterAnInterrupt() {
        for (Exception interrupt :
                List.of(new InterruptedException(), new IllegalStateException(new InterruptedException()), new InterruptedIOException())) {
            assertEquals(interrupt, assertThrows(Exception.class, () -> client.atomic().transaction(List.of("k")).run(tx -> {
                assertEquals(1, tx.attempt());
                tx.get("k");
                tx.get("n");
                other.atomic().incrementIfAtMost("k", 1, 100, 0, null);
                throw interrupt;
            })));
        }
    }

    @Test
    void theSourceOfAReplacementMayReuseItsArray() {
        byte[] chunk = new byte[1];
        Iterable<byte[]> chunks = () -> "ab".chars().mapToObj(letter -> {
            chunk[0] = (byte) letter;
            return chunk;
        }).iterator();
        client.atomic().replace("k", Replacement.Kind.STRING).with(chunks);
        assertEquals(Optional.of("ab"), client.atomic().fencedGet("k", 1).map(Reply::text));
    }

    @Test
    void aReplacementReportsProgressAndASourcesErrorKeepsTheOldValue() {
        List<Long> sizes = new ArrayList<>();
        Replacement list = client.atomic().replace("list", Replacement.Kind.LIST);
        assertEquals(1500, list.progress(sizes::add).with(IntStream.range(0, 1500).boxed().toList()));
        assertEquals(1500, sizes.get(sizes.size() - 1));
        Iterable<Integer> failing = () -> IntStream.range(0, 3000).map(i -> 1 / (2500 - i)).iterator();
        assertThrows(ArithmeticException.class, () -> joinOrThrow(list.withAsync(failing)));
        assertEquals("1500", testbed.ask("cmd 0 LLEN list"));
        Await.until("the temporary key is deleted", () -> testbed.ask("cmd 0 KEYS *shadow*").equals("[]"));

        client.atomic().replace("ranking", Replacement.Kind.SORTED_SET).with(Map.of("Ada", 1.5f, "Grace", 1e21).entrySet());
        assertEquals("1.5", client.atomic().transaction(List.of("ranking")).call(tx -> tx.read("ZSCORE", "ranking", "Ada").text()));
    }

    @Test
    void aValueOfAnotherTypeIsNamedButNotShown() {
        Atomic atomic = client.atomic();
        CompletableFuture<Reply> update = atomic.fencedUpdateAsync(List.of("k"), 1, "return 1", "a", Optional.of("secret"));
        assertEquals("args[1] = an instance of java.util.Optional: must be a String, a byte[] or a Number",
                assertThrows(InvalidArgumentException.class, () -> joinOrThrow(update)).getMessage());
        assertThrows(InvalidArgumentException.class, () -> atomic.replace("k", Replacement.Kind.HASH).with(List.of("field", "value")));
        assertThrows(InvalidArgumentException.class, () -> atomic.compareAndSet("k", null, "half of a pair: \ud83d"));
        assertThrows(IllegalStateException.class, () -> atomic.fencedUpdate(List.of("k"), 1, "return 1").text());
    }
}
