package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.persistence.LockModeType;
import java.lang.ref.WeakReference;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.transaction.IllegalTransactionStateException;
import quorlock.ConflictException;
import quorlock.testbed.Await;
import shop.Crate;
import shop.Item;
import shop.Purchase;
import shop.Receipt;
import shop.Sale;
import shop.Shelf;
import shop.Wallet;
import shop.Work;

/** What a claim keeps, updates, refuses or warns of, if its caller has used the database already. */
abstract class EarlierReadsTest extends SharedShopTest {
    EarlierReadsTest(Instance app) {
        super(app);
    }

    List<Work> modes() {
        return List.of(refreshing, refusing);
    }

    private String refusal(Work work, Runnable before) {
        return assertThrows(IllegalTransactionStateException.class, () -> inTransaction(() -> {
            before.run();
            work.fenced(() -> {
                throw new AssertionError("the method has run");
            });
        })).getMessage();
    }

    private static long count(CapturedOutput log, String warning) {
        return log.getAll().lines().filter(line -> line.contains(warning)).count();
    }

    @Test
    void aRefusalNamesTheEntityAndTheRemedy() {
        String message = refusal(refusing, () -> entities.find(Wallet.class, 1L));
        List.of("Work.fenced", "shop.Wallet", "the method that begins the transaction", "open-in-view=false")
                .forEach(part -> Contexts.assertContains(message, part));
    }

    @Test
    void aReferenceAndAnEntityUnderTheSameClaimAreNotRefused() {
        inTransaction(() -> {
            entities.getReference(Purchase.class, 1L);
            refusing.fenced(() -> entities.find(Wallet.class, 2L));
            refusing.fenced(() -> entities.find(Wallet.class, 1L).balance--);
        });
        assertEquals(999, balance());
    }

    @Test
    void aNestedCallIsLegalOnlyForANameThatIsClaimed() {
        Runnable nested = () -> {
            Wallet wallet = entities.find(Wallet.class, 1L);
            refusing.fenced(() -> wallet.balance--);
        };
        refusing.fencedAll(List.of("stock/1", "stock/2"), nested);
        assertThrows(IllegalTransactionStateException.class, () -> refusing.fencedAll(List.of("stock/2"), nested));
        assertEquals(999, balance());
    }

    @ParameterizedTest
    @MethodSource("modes")
    void newEntitiesKeepTheirChangesWhateverGeneratesTheirKey(Work work) {
        Receipt receipt = new Receipt();
        Shelf shelf = new Shelf();
        shelf.labels.add("cold");
        inTransaction(() -> {
            List.of(receipt, shelf, new Crate(), new Sale()).forEach(entities::persist);
            receipt.total = 5;
            work.fenced(() -> receipt.total++);
        });
        assertEquals(6, number("SELECT total FROM receipt WHERE id = " + receipt.id));
        assertEquals(1, number("SELECT COUNT(*) FROM shelf_labels WHERE shelf_id = " + shelf.id));
    }

    /** A flush can leave out columns, tables and formulas, or write old values back. */
    @Test
    void aFlushOrARowLockDoesNotMakeALoadedEntityNew() {
        Runnable flush = () -> {
            entities.find(Wallet.class, 1L, LockModeType.PESSIMISTIC_WRITE).balance--;
            entities.flush();
        };
        Contexts.assertContains(refusal(refusing, flush), "shop.Wallet");
    }

    @Test
    void anEntityIsNewOnlyInTheTransactionThatInsertsIt() {
        Receipt receipt = new Receipt();
        inView(() -> {
            inTransaction(() -> entities.persist(receipt));
            Contexts.assertContains(refusal(refusing, () -> {
                receipt.total++;
                entities.flush();
            }), "shop.Receipt");
        });
    }

    @Test
    void aTransactionDoesNotRetainTheEntitiesThatItHasCleared() {
        inTransaction(() -> {
            WeakReference<Receipt> receipt = new WeakReference<>(entities.merge(new Receipt()));
            entities.flush();
            entities.clear();
            Await.until("the entity is collected", () -> {
                System.gc();
                return receipt.refersTo(null);
            });
        });
    }

    @ParameterizedTest
    @EnumSource(names = {"PESSIMISTIC_READ", "PESSIMISTIC_WRITE"})
    void aLockedRowIsNotSetBackToTheSnapshot(LockModeType lock) {
        Runnable charge = () -> inTransaction(() -> {
            chargeMeanwhile();
            Wallet wallet = entities.find(Wallet.class, 1L, lock);
            refreshing.fenced(() -> wallet.balance -= 100);
        });
        if (isMySql) {
            assertThrows(ConflictException.class, charge::run);
        } else {
            charge.run();
        }
        assertEquals(isMySql ? 900 : 800, balance());
    }

    @Test
    void aJsonValueWithoutEqualsIsComparedByItsText() {
        Receipt saved = new Receipt();
        saved.address = new Receipt.Address();
        saved.stops = List.of(new Receipt.Address());
        inTransaction(() -> entities.persist(saved));
        inTransaction(() -> {
            Receipt receipt = entities.find(Receipt.class, saved.id);
            Receipt.Address address = receipt.address;
            refreshing.fenced(() -> assertSame(address, receipt.address));
        });
        assertThrows(ConflictException.class, () -> atReadCommitted(() -> {
            entities.find(Receipt.class, saved.id).stops.get(0).city = "Rome";
            meanwhile("UPDATE receipt SET stops = '[]'");
            refreshing.fenced(() -> {});
        }));
    }

    /** LoadedEntities.REFRESH lists this case. Hibernate takes such a value as changed, and so writes all columns before a query. */
    @Test
    void onlyARefusalStopsTheAutomaticFlushOfAConvertedValueWithoutEquals() {
        BiConsumer<String, Consumer<Runnable>> sellTwo = (note, method) -> {
            jdbc.update("UPDATE item SET quantity = 100, note = ?", note);
            atReadCommitted(() -> {
                Item item = entities.find(Item.class, 1L);
                onAnotherThread(() -> refusing.fenced(() -> entities.find(Item.class, 1L).quantity--)).join();
                entities.createQuery("select count(*) from Item").getSingleResult();
                method.accept(() -> item.quantity--);
            });
        };
        String quantity = "SELECT quantity FROM item WHERE id = 1";
        sellTwo.accept(null, refreshing::fenced);
        assertEquals(98, number(quantity), "without such a value");
        sellTwo.accept("fragile", refreshing::fenced);
        assertEquals(99, number(quantity), "the other sale is lost");
        assertThrows(IllegalTransactionStateException.class, () -> sellTwo.accept("fragile", refusing::fenced));
        assertEquals(99, number(quantity), "only the other sale has committed");
    }

    @Test
    void onlyAFirstClaimThatJoinsAtMySqlsRepeatableReadWarns(CapturedOutput log) {
        Work work = start().bean(Work.class);
        Runnable call = () -> work.fenced(() -> {});
        long before = count(log, "REPEATABLE READ");
        work.fenced(call);
        work.unfenced(call);
        atReadCommitted(call);
        assertEquals(before, count(log, "REPEATABLE READ"));
        for (int i = 0; i < 2; i++) {
            inTransaction(call);
            assertEquals(before + (isMySql ? 1 : 0), count(log, "REPEATABLE READ"));
        }
    }

    @Test
    void noOrderFailsIfTheLockedMethodBeginsTheTransaction() {
        Runnable order = () -> refusing.fenced(() -> {
            Wallet wallet = entities.find(Wallet.class, 1L);
            refusing.fenced(() -> wallet.balance--);
        });
        IntStream.range(0, 40).mapToObj(i -> onAnotherThread(order)).toList().forEach(CompletableFuture::join);
        assertEquals(960, balance());
    }
}
