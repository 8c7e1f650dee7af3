package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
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
    void aCollectedLeaseIsReportedButNotReleased() {
        CompletableFuture<LostReason> lost = client.lock("job").acquire().lost();
        collectUntil("the loss is reported", lost::isDone);
        assertEquals(LostReason.EXPIRED, lost.join());
        assertEquals(1, client.stats().abandoned());
        client.close();
        assertTrue(testbed.isHeld("job"));
    }

    @Test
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
