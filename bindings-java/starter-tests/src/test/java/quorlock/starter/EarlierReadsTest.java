package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.persistence.LockModeType;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.test.system.CapturedOutput;
import quorlock.ConflictException;
import shop.Crate;
import shop.Item;
import shop.Receipt;
import shop.Sale;
import shop.Shelf;
import shop.Wallet;
import shop.Work;

/** What a claim keeps, updates or warns of, if its caller has used the database already. */
abstract class EarlierReadsTest extends SharedShopTest {
    EarlierReadsTest(Instance app) {
        super(app);
    }

    private static long count(CapturedOutput log, String warning) {
        return log.getAll().lines().filter(line -> line.contains(warning)).count();
    }

    @Test
    void newEntitiesKeepTheirChangesWhateverGeneratesTheirKey() {
        Receipt receipt = new Receipt();
        Shelf shelf = new Shelf();
        shelf.labels.add("cold");
        inTransaction(() -> {
            List.of(receipt, shelf, new Crate(), new Sale()).forEach(entities::persist);
            receipt.total = 5;
            locked.fenced(() -> receipt.total++);
        });
        assertEquals(6, number("SELECT total FROM receipt WHERE id = " + receipt.id));
        assertEquals(1, number("SELECT COUNT(*) FROM shelf_labels WHERE shelf_id = " + shelf.id));
    }

    @ParameterizedTest
    @EnumSource(names = {"PESSIMISTIC_READ", "PESSIMISTIC_WRITE"})
    void aLockedRowIsNotSetBackToTheSnapshot(LockModeType lock) {
        Runnable charge = () -> inTransaction(() -> {
            chargeMeanwhile();
            Wallet wallet = entities.find(Wallet.class, 1L, lock);
            locked.fenced(() -> wallet.balance -= 100);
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
            locked.fenced(() -> assertSame(address, receipt.address));
        });
        assertThrows(ConflictException.class, () -> atReadCommitted(() -> {
            entities.find(Receipt.class, saved.id).stops.get(0).city = "Rome";
            meanwhile("UPDATE receipt SET stops = '[]'");
            locked.fenced(() -> {});
        }));
    }

    /** The documentation of WithLock lists this case. Hibernate takes such a value as changed, and so writes all columns before a query. */
    @Test
    void theAutomaticFlushLosesAnUpdateOnlyWithAConvertedValueWithoutEquals() {
        assertEquals(98, quantityAfterTwoSales("note = NULL, price = NULL"), "without a converted value");
        assertEquals(98, quantityAfterTwoSales("note = NULL, price = 'EUR 10'"), "with equals");
        assertEquals(99, quantityAfterTwoSales("note = 'fragile', price = NULL"), "the other sale is lost");
    }

    private int quantityAfterTwoSales(String columns) {
        jdbc.update("UPDATE item SET quantity = 100, " + columns);
        atReadCommitted(() -> {
            Item item = entities.find(Item.class, 1L);
            onAnotherThread(() -> locked.fenced(() -> entities.find(Item.class, 1L).quantity--)).join();
            entities.createQuery("select count(*) from Item").getSingleResult();
            locked.fenced(() -> item.quantity--);
        });
        return number("SELECT quantity FROM item WHERE id = 1");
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
        Runnable order = () -> locked.fenced(() -> {
            Wallet wallet = entities.find(Wallet.class, 1L);
            locked.fenced(() -> wallet.balance--);
        });
        IntStream.range(0, 40).mapToObj(i -> onAnotherThread(order)).toList().forEach(CompletableFuture::join);
        assertEquals(960, balance());
    }
}
