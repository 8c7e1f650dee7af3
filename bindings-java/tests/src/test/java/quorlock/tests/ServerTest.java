package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.Timeout;
import quorlock.Client;
import quorlock.Lease;
import quorlock.LockLostException;
import quorlock.testbed.Testbed;

/** Gives each test a Redis server, and two clients. */
@Timeout(300)
abstract class ServerTest {
    /** No lock expires during a test, so one that becomes free was released. */
    static final Duration TTL = Duration.ofMinutes(30);

    Testbed testbed;
    String url;
    Client client;
    Client other;

    @BeforeEach
    final void start(TestInfo test) {
        testbed = new Testbed();
        url = testbed.ask("servers 1");
        // A quick test must pass on a busy machine. The slow ones keep the default, which their short TTLs need.
        Duration timeout = test.getTags().contains("slow") ? null : Duration.ofSeconds(15);
        client = Client.builder(url).ttl(TTL).serverTimeout(timeout).build();
        other = Client.builder(url).ttl(TTL).serverTimeout(timeout).build();
    }

    @AfterEach
    final void stop() {
        Thread.interrupted();
        client.close();
        other.close();
        testbed.close();
    }

    /** Takes the lock away, and makes its holder notice now instead of at its next renewal. */
    void lose(Lease lease) {
        assertEquals("true", testbed.ask("delete 0 lock:{" + lease.name() + "}"));
        assertThrows(LockLostException.class, () -> joinOrThrow(lease.confirmAsync()));
    }

    /** Like {@code join}, but throws the cause of a failure. */
    static <T> T joinOrThrow(CompletableFuture<T> future) throws Throwable {
        try {
            return future.join();
        } catch (CompletionException failure) {
            throw failure.getCause();
        }
    }
}
