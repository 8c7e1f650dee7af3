package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.Lease;
import quorlock.LostReason;

class GarbageCollectionTest extends ServerTest {
    private static void collectUntil(String description, BooleanSupplier condition) {
        until(description, () -> {
            System.gc();
            return condition.getAsBoolean();
        });
    }

    @Test
    void aCollectedLeaseIsCountedButNotReleased() {
        assertTrue(client.lock("job").acquire().held());
        collectUntil("the lease is collected", () -> client.stats().abandoned() == 1);
        client.close();
        assertTrue(testbed.isHeld("job"));
    }

    @Test
    void aLeadersLeaseAndAWatchedOneAreNotCollectedWhileTheyAreHeld() {
        assertTrue(client.election("blocking").campaign().held());
        assertTrue(client.election("async").campaignAsync().join().held());
        CompletableFuture<LostReason> lost = client.lock("watched").acquire().lost();
        for (int witnesses = 1; witnesses <= 2; witnesses++) {
            int expected = witnesses;
            assertTrue(client.lock("witness " + witnesses).acquire().held());
            collectUntil("a later lease is collected", () -> client.stats().abandoned() >= expected);
        }
        assertEquals(3, client.stats().holding());
        assertFalse(lost.isDone());
        client.closeAsync(Duration.ZERO).join();
        assertEquals(LostReason.CLOSED, lost.join());
    }

    @Test
    @Tag("slow")
    void aCollectedLeaseExpires() {
        assertTrue(client.lock("job").ttl(Duration.ofSeconds(5)).acquire().held());
        collectUntil("the lease is collected", () -> client.stats().abandoned() == 1);
        until("the lock expires", () -> !testbed.isHeld("job"));
        assertEquals(0, client.stats().released());
    }

    @Test
    void theLeaseOfARunningFunctionIsNotCollected() {
        client.lock("job").run(unused -> {
            WeakReference<Object> witness = new WeakReference<>(new Object());
            collectUntil("a collection has run", () -> witness.refersTo(null));
        });
        assertEquals(1, client.stats().released());
        assertFalse(testbed.isHeld("job"));
    }

    @Test
    @Tag("slow")
    void aLeaseOutlivesItsCollectedClient() {
        Client temporary = Client.create(url);
        WeakReference<Client> reference = new WeakReference<>(temporary);
        Lease lease = temporary.lock("job").acquire();
        temporary = null;
        collectUntil("the client is collected", () -> reference.refersTo(null));
        lease.confirm();
        assertTrue(lease.release());
    }
}
