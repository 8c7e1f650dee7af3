package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;
import static quorlock.starter.Contexts.assertContains;
import static quorlock.testbed.Await.until;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.ConflictException;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.Lock;
import shop.Purchase;
import shop.Wallet;

/** A later read of {@code getOrRun} sees the last holder's commit, or the call is refused before {@code make} runs. */
abstract class GetOrRunTest extends SharedShopTest {
    private final Lock lock;

    GetOrRunTest(Instance app) {
        super(app);
        lock = app.bean(Client.class).lock("wallets/1");
    }

    private Optional<Integer> toppedUp() {
        return Optional.of(entities.find(Wallet.class, 1L).balance).filter(balance -> balance > 1000);
    }

    private int topUp(Lease lease) {
        inTransaction(() -> entities.find(Wallet.class, 1L).balance += 500);
        return balance();
    }

    @Test
    void withOpenInViewTheCallersReadTheHoldersCommit() {
        AtomicInteger reads = new AtomicInteger();
        List<CompletableFuture<Void>> requests = lock.call(_ -> {
            List<CompletableFuture<Void>> started = IntStream.range(0, 5).mapToObj(_ -> onAnotherThread(() -> inView(() ->
                    assertEquals(1500, lock.getOrRun(() -> {
                        Optional<Integer> found = toppedUp();
                        reads.incrementAndGet();
                        return found;
                    }, this::topUp))))).toList();
            until("all have missed", () -> reads.get() == 5);
            return started;
        });
        requests.forEach(CompletableFuture::join);
        assertEquals(1500, balance());
    }

    @Test
    void theReadUnderTheLockSeesTheCommitOfAnotherProcess() {
        AtomicInteger reads = new AtomicInteger();
        inView(() -> assertEquals(1200, lock.<Integer, RuntimeException>getOrRun(() -> {
            Optional<Integer> found = toppedUp();
            if (reads.getAndIncrement() == 0) {
                meanwhile("UPDATE wallet SET balance = 1200 WHERE id = 1");
            }
            return found;
        }, _ -> fail("make has run again"))));
    }

    @Test
    void anEntityThatCannotBeUpdatedIsAConflict() {
        inView(() -> {
            entities.find(Purchase.class, 1L);
            payMeanwhile();
            assertContains(assertThrows(ConflictException.class, () -> lock.getOrRun(this::toppedUp, this::topUp)).getMessage(), "getOrRun");
        });
        assertEquals(1000, balance());
    }

    @Test
    void aCallersTransactionIsRefusedBeforeRead() {
        TransactionTemplate readOnly = new TransactionTemplate(app.bean(PlatformTransactionManager.class));
        readOnly.setReadOnly(true);
        TransactionTemplate repeatableRead = new TransactionTemplate(app.bean(PlatformTransactionManager.class));
        repeatableRead.setIsolationLevel(TransactionTemplate.ISOLATION_REPEATABLE_READ);
        List<Consumer<Runnable>> callers = List.of(this::inTransaction, this::atReadCommitted, locked::unfenced,
                work -> readOnly.executeWithoutResult(_ -> work.run()), work -> repeatableRead.executeWithoutResult(_ -> work.run()));
        for (Consumer<Runnable> caller : callers) {
            Runnable call = () -> lock.getOrRun(() -> fail("read has run"), this::topUp);
            assertContains(assertThrows(InvalidArgumentException.class, () -> caller.accept(call)).getMessage(), "inside a Spring transaction");
        }
    }

    @Test
    void functionsThatDoNotUseTheTransactionCanRunInsideIt() {
        inTransaction(() -> assertEquals("made", lock.releaseBeforeCommit(true).getOrRun(Optional::empty, _ -> "made")));
    }
}
