package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import quorlock.Client;
import quorlock.LockBusyException;
import quorlock.StaleFenceException;
import quorlock.testbed.Await;
import shop.Wallet;
import shop.Work;

/** What "tested" means in tests/integrations/fenced/README.md. Here the lock protects the first wallet. */
abstract class LibraryTest extends SharedShopTest {
    private final Instance impatient = start("quorlock.fence.wait-time=50ms");

    LibraryTest(Instance app) {
        super(app);
    }

    List<Library> libraries() throws Exception {
        return Library.all(app);
    }

    private static void charge(Work work, Library db) {
        work.fenced(() -> db.charge(db.wallet()));
    }

    @ParameterizedTest
    @MethodSource("libraries")
    void aReadInsideTheFenceSeesTheLastHoldersUpdate(Library db) {
        atReadCommitted(() -> {
            assertEquals(1000, db.wallet().balance);
            onAnotherThread(() -> charge(locked, db)).join();
            charge(locked, db);
        });
        assertEquals(800, balance());
    }

    @ParameterizedTest
    @MethodSource("libraries")
    void soDoesAReadInsideAnUnfencedCall(Library db) {
        atReadCommitted(() -> {
            assertEquals(1000, db.wallet().balance);
            onAnotherThread(() -> charge(locked, db)).join();
            locked.unfenced(() -> db.charge(db.wallet()));
        });
        assertEquals(800, balance());
    }

    @ParameterizedTest
    @MethodSource("libraries")
    void theNextHolderWaitsForAStalledOneOrIsBusy(Library db) {
        Client client = app.bean(Client.class);
        AtomicReference<CompletableFuture<Void>> next = new AtomicReference<>();
        locked.fenced(() -> {
            Wallet wallet = db.wallet();
            client.breakLock("stock/1");
            onAnotherThread(() -> assertThrows(LockBusyException.class, () -> charge(impatient.bean(Work.class), db))).join();
            next.set(onAnotherThread(() -> charge(locked, db)));
            Await.until("the next holder has the lock", () -> client.inspect("stock/1").held());
            db.charge(wallet);
        });
        next.get().join();
        assertEquals(800, balance());
    }

    @ParameterizedTest
    @MethodSource("libraries")
    void aFormerHolderIsStale(Library db) {
        assertThrows(StaleFenceException.class, () -> locked.withoutTransaction(() -> {
            app.bean(Client.class).breakLock("stock/1");
            onAnotherThread(() -> charge(locked, db)).join();
            charge(locked, db);
        }));
        assertEquals(900, balance());
    }
}
