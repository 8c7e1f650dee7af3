package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.lang.ref.WeakReference;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.List;
import java.util.function.BiConsumer;
import org.hibernate.Hibernate;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.ConflictException;
import quorlock.testbed.Await;
import shop.Parcel;
import shop.ParcelEditor;
import shop.Parcels;

/** A locked method merges an entity that its caller has loaded in an earlier transaction. */
abstract class DetachedArgumentTest extends SharedShopTest {
    private final ParcelEditor editor;
    private final Parcels parcels;

    DetachedArgumentTest(Instance app) {
        super(app);
        editor = app.bean(ParcelEditor.class);
        parcels = app.bean(Parcels.class);
    }

    @BeforeEach
    void fillParcels() {
        jdbc.update("UPDATE parcel SET next_id = NULL");
        jdbc.update("DELETE FROM parcel");
        jdbc.update("INSERT INTO parcel (id, weight, scans, secret, city) VALUES (1, 100, 0, 'salt:a', 'Rome'), (2, 100, 0, NULL, NULL)");
    }

    /** The repository's transaction is read-only, so Hibernate itself keeps no loaded values. */
    private Parcel load() {
        return parcels.findById(1L).orElseThrow();
    }

    private int weight() {
        return number("SELECT weight FROM parcel WHERE id = 1");
    }

    private Runnable lighten(Parcel parcel) {
        return () -> {
            parcel.weight--;
            parcels.save(parcel);
        };
    }

    private void lightenLocked(Parcel parcel) {
        editor.unfenced(parcel, lighten(parcel));
    }

    private void assertConflict(Parcel parcel, String reason) {
        Contexts.assertContains(assertThrows(ConflictException.class, () -> lightenLocked(parcel)).getMessage(), reason);
    }

    @Test
    void theSecondOfTwoCopiesIsAConflictUntilItIsLoadedAgain() {
        jdbc.update("UPDATE parcel SET city = NULL"); // The first save would change it too.
        List<BiConsumer<Parcel, Runnable>> methods = List.of(editor::unfenced, editor::fenced, editor::withoutTransaction);
        for (BiConsumer<Parcel, Runnable> method : methods) {
            Parcel one = load();
            Parcel other = load();
            method.accept(one, lighten(one));
            for (int attempt = 0; attempt < 2; attempt++) {
                String message = assertThrows(ConflictException.class, () -> method.accept(other, lighten(other))).getMessage();
                List.of("ParcelEditor.", "shop.Parcel.weight has changed", "pass the entity's ID").forEach(part -> Contexts.assertContains(message, part));
            }
            Parcel again = load();
            method.accept(again, lighten(again));
        }
        assertEquals(94, weight());
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            UPDATE parcel SET width = 3           | Parcel.size has changed
            UPDATE parcel SET next_id = 2         | Parcel.next has changed
            UPDATE parcel SET secret = 'pepper:b' | Parcel.secret has changed
            """)
    void aChangeOfAnyKindOfColumnIsAConflict(String statement, String reason) {
        Parcel parcel = load();
        meanwhile(statement);
        assertConflict(parcel, reason);
        assertEquals(100, weight());
    }

    @Test
    void aDeletedRowIsNotInsertedAgain() {
        Parcel parcel = load();
        meanwhile("DELETE FROM parcel");
        assertConflict(parcel, "has been deleted");
        assertEquals(0, parcels.count());
    }

    @Test
    void aProxyIsCheckedLikeItsEntity() {
        Parcel proxy = app.bean(TransactionTemplate.class).execute(status -> {
            Parcel reference = entities.getReference(Parcel.class, 1L);
            Hibernate.initialize(reference);
            return reference;
        });
        meanwhile("UPDATE parcel SET weight = 99");
        assertThrows(ConflictException.class, () -> editor.unfenced(proxy, () -> entities.merge(proxy)));
        assertEquals(99, weight());
    }

    @Test
    void aNestedCallChecksTheOuterCallsArgument() {
        Parcel parcel = load();
        meanwhile("UPDATE parcel SET weight = 50");
        assertThrows(ConflictException.class, () -> editor.withoutTransaction(parcel, () -> locked.unfenced(lighten(parcel))));
    }

    @Test
    void aMethodThatCatchesTheConflictCommitsNothing() {
        Parcel parcel = load();
        meanwhile("UPDATE parcel SET weight = 50");
        assertThrows(UnexpectedRollbackException.class,
                () -> editor.unfenced(parcel, () -> assertThrows(ConflictException.class, () -> entities.merge(parcel))));
        assertEquals(50, weight());
    }

    @Test
    void anObjectsOwnSavesDoNotOutdateIt() {
        Parcel parcel = app.bean(TransactionTemplate.class).execute(status -> {
            Parcel managed = entities.find(Parcel.class, 1L);
            managed.weight--;
            return managed;
        });
        parcel.postage = new BigDecimal("1.005");
        parcel.sent = Instant.parse("2026-01-01T00:00:00.123456789Z");
        lightenLocked(parcel);
        lighten(parcel).run();
        lightenLocked(parcel);
        editor.unfenced(parcel, () -> {
            lighten(parcel).run();
            lighten(parcel).run();
            entities.flush();
            lighten(parcel).run();
        });
        assertEquals(93, weight());
        meanwhile("UPDATE parcel SET weight = 100");
        assertConflict(parcel, "weight has changed");
    }

    @Test
    void aSaveThatWasRolledBackCanBeRepeated() {
        Parcel parcel = load();
        assertThrows(ArithmeticException.class, () -> editor.unfenced(parcel, () -> {
            for (int i = 0; i < 2; i++) {
                lighten(parcel).run();
                entities.flush();
            }
            throw new ArithmeticException();
        }));
        editor.unfenced(parcel, () -> parcels.save(parcel));
        assertEquals(98, weight());
    }

    @Test
    void aChangeThatTheMergeWouldNotOverwriteIsNoConflict() {
        Parcel parcel = load();
        meanwhile("UPDATE parcel SET scans = 1");
        lightenLocked(parcel);
        assertEquals(100, number("SELECT weight + scans FROM parcel WHERE id = 1"));
    }

    @Test
    void anOutdatedArgumentCanBeReadOrSavedAsACopy() {
        Parcel parcel = load();
        meanwhile("UPDATE parcel SET weight = 50");
        editor.unfenced(parcel, () -> entities.find(Parcel.class, parcel.id).weight--);
        assertEquals(49, weight());
        parcel.id = 3;
        lightenLocked(parcel);
        assertEquals(99, number("SELECT weight FROM parcel WHERE id = 3"));
    }

    @Test
    void anObjectFromARequestsBodyAndAMergeOutsideALockAreLeftAlone() {
        Parcel outdated = load();
        Parcel fromJson = new Parcel();
        fromJson.id = 1;
        fromJson.weight = 8;
        lightenLocked(fromJson);
        assertEquals(7, weight());
        lighten(outdated).run();
        assertEquals(99, weight());
    }

    @Test
    void aManagedArgumentIsUpdatedInstead() {
        inView(() -> {
            Parcel parcel = parcels.findById(2L).orElseThrow();
            meanwhile("UPDATE parcel SET weight = 50");
            lightenLocked(parcel);
        });
        assertEquals(49, number("SELECT weight FROM parcel WHERE id = 2"));
    }

    @Test
    void theRememberedValuesKeepNoEntityAlive() {
        jdbc.update("UPDATE parcel SET next_id = id");
        inTransaction(() -> {
            WeakReference<Parcel> parcel = new WeakReference<>(entities.find(Parcel.class, 1L));
            entities.find(Parcel.class, 1L).weight--;
            entities.flush();
            entities.clear();
            Await.until("the entity is collected", () -> {
                System.gc();
                return parcel.refersTo(null);
            });
        });
    }
}
