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

    /** Returns once a lease that was dropped after all others has been collected. */
    private void collectLeases() {
        long before = client.stats().abandoned();
        assertTrue(client.lock("witness " + before).renew(false).acquire().held());
        collectUntil("a later lease is collected", () -> client.stats().abandoned() > before);
    }

    @Test
    void aCollectedLeaseWithoutRenewalIsCountedButNotReleased() {
        assertTrue(client.lock("job").renew(false).acquire().held());
        collectUntil("the lease is collected", () -> client.stats().abandoned() == 1);
        client.close();
        assertTrue(testbed.isHeld("job"));
    }

    @Test
    void aRenewedLeaseIsHeldAfterItsCollection() {
        assertTrue(client.lock("plain").acquire().held());
        assertTrue(client.election("blocking").campaign().held());
        assertTrue(client.election("async").campaignAsync().join().held());
        CompletableFuture<LostReason> lost = client.lock("watched").acquire().lost();
        collectLeases();
        collectLeases();
        assertEquals(4, client.stats().holding());
        assertFalse(lost.isDone());
        client.closeAsync(Duration.ZERO).join();
        assertEquals(LostReason.CLOSED, lost.join());
    }

    @Test
    @Tag("slow")
    void aCollectedLeaseOutlivesItsTtl() {
        WeakReference<Lease> lease = new WeakReference<>(client.lock("job").ttl(Duration.ofSeconds(3)).acquire());
        collectUntil("the lease is collected", () -> lease.refersTo(null));
        assertTrue(other.lock("clock").ttl(Duration.ofSeconds(4)).renew(false).acquire().held());
        until("a longer TTL has expired", () -> !testbed.isHeld("clock"));
        assertTrue(testbed.isHeld("job"));
    }

    @Test
    void theLeaseOfARunningFunctionIsNotCollected() {
        client.lock("job").run(_ -> {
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
