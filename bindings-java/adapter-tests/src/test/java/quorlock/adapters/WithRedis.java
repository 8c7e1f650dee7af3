package quorlock.adapters;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.ref.WeakReference;
import java.time.Duration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.function.Executable;
import quorlock.Client;
import quorlock.Lease;
import quorlock.LockLostException;
import quorlock.testbed.Await;
import quorlock.testbed.Testbed;

/** Gives each test its own Redis server and two clients. */
abstract class WithRedis {
    /** Longer than any test. */
    static final Duration LONG = Duration.ofMinutes(10);

    Testbed bed;
    String url;
    Client client;
    Client other;

    @BeforeEach
    final void startServer() {
        bed = new Testbed();
        url = bed.ask("server");
        client = Client.create(url);
        other = Client.create(url);
    }

    @AfterEach
    final void stopServer() {
        client.close();
        other.close();
        bed.close();
    }

    final void assertExpiresWithin(String name, Duration above, Duration atMost) {
        long millis = Long.parseLong(bed.ask("remaining 0 lock:{" + name + "}"));
        assertTrue(above.toMillis() < millis && millis <= atMost.toMillis(), name + " expires in " + millis + " ms");
    }

    /** Breaks the lock, and lets its holder notice. */
    final void lose(Lease lease) {
        other.breakLock(lease.name());
        assertThrows(LockLostException.class, lease::confirm);
    }

    static void awaitCollected(WeakReference<?> reference) {
        Await.until("the object is garbage-collected", () -> {
            System.gc();
            return reference.refersTo(null);
        });
    }

    static <E extends Throwable> E assertThrowsNaming(Class<E> type, String text, Executable call) {
        E error = assertThrows(type, call);
        assertTrue(error.getMessage().contains(text), error.getMessage());
        return error;
    }
}
