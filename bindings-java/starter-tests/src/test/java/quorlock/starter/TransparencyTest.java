package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.LockModeType;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.hibernate.Version;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.ConflictException;
import shop.Item;
import shop.Purchase;
import shop.Wallet;

/** Runs ordinary operations with and without a fence, beside a writer of rows that the lock does not protect. The results must be the same. */
abstract class TransparencyTest extends SharedShopTest {
    /** {@code read} returns the rest of the operation. */
    record Operation(String name, String result, Function<Library, Runnable> read) {
        @Override
        public String toString() {
            return name;
        }
    }

    /** Where the fenced method is, relative to an operation's two halves. */
    enum Shape { AROUND_BOTH, AROUND_THE_WRITE, BETWEEN, OPEN_IN_VIEW }

    private static final String EARLY_ROW_LOCK = "a row lock before the claim";
    private static final String EAGER_LOAD = "an eager load, whose owner's version changes";
    private static final String EARLY_PAYMENT = "a version that changes before the claim";

    TransparencyTest(Instance app) {
        super(app);
    }

    private List<Operation> operations() {
        return List.of(
                new Operation(EARLY_ROW_LOCK, "committed: 800 BASIC, 1000 GOLD, nobody", db -> {
                    chargeMeanwhile();
                    Wallet wallet = db.lockWallet();
                    return () -> db.charge(wallet);
                }),
                new Operation("a row lock after the claim", "committed: 800 BASIC, 1000 GOLD, nobody", db -> {
                    db.purchase();
                    return () -> {
                        chargeMeanwhile();
                        db.charge(db.lockWallet());
                    };
                }),
                new Operation("a row lock after a lookup", "committed: 800 BASIC, 1000 GOLD, nobody", db -> {
                    Wallet wallet = db.wallet();
                    chargeMeanwhile();
                    return () -> db.charge(db.lockAndReload(wallet));
                }),
                new Operation("a version that stays", "committed: 1000 BASIC, 1000 GOLD, us", db -> {
                    Purchase purchase = db.purchase();
                    return () -> db.pay(purchase);
                }),
                new Operation(EARLY_PAYMENT, "outdated: 1000 BASIC, 1000 GOLD, them", db -> {
                    Purchase purchase = db.purchase();
                    payMeanwhile();
                    return () -> db.pay(purchase);
                }),
                new Operation("a version that changes after the claim", "outdated: 1000 BASIC, 1000 GOLD, them", db -> {
                    Purchase purchase = db.purchase();
                    return () -> {
                        payMeanwhile();
                        db.pay(purchase);
                    };
                }),
                new Operation("a filtered load", "committed: 900 BASIC, 900 GOLD, nobody", db -> {
                    assertEquals(2, db.wallets("balance > 0").size());
                    chargeMeanwhile();
                    return () -> db.wallets("id > 1").forEach(db::charge);
                }),
                new Operation(EAGER_LOAD, "committed: 1000 BASIC, 900 GOLD, them", db -> {
                    Wallet wallet = db.walletOfPurchase();
                    payMeanwhile();
                    return () -> db.charge(wallet);
                }),
                new Operation("a savepoint", "committed: 900 BASIC, 1000 GOLD, nobody", db -> {
                    Wallet wallet = db.wallet();
                    return () -> {
                        jdbc.execute("SAVEPOINT attempt");
                        db.pay(db.purchase());
                        entities.flush();
                        jdbc.execute("ROLLBACK TO SAVEPOINT attempt");
                        db.charge(wallet);
                    };
                }),
                new Operation("a converted type", "committed: 1000 GOLD, 1000 GOLD, nobody", db -> {
                    List<Wallet> wallets = db.wallets("id > 0 ORDER BY id");
                    return () -> {
                        wallets.get(0).tier = wallets.get(1).tier;
                        db.save(wallets.get(0));
                    };
                }),
                new Operation("rollback-only", "rolled back: 1000 BASIC, 1000 GOLD, nobody", db -> {
                    Wallet wallet = db.wallet();
                    return () -> {
                        db.charge(wallet);
                        app.bean(TransactionTemplate.class).executeWithoutResult(TransactionStatus::setRollbackOnly);
                    };
                }),
                new Operation("an exception", "declined: 1000 BASIC, 1000 GOLD, nobody", db -> {
                    Wallet wallet = db.wallet();
                    return () -> {
                        db.charge(wallet);
                        throw new ArithmeticException("declined");
                    };
                }));
    }

    Stream<Arguments> cases() throws Exception {
        return Library.all(app).stream().flatMap(db -> operations().stream().map(operation -> Arguments.of(db, operation)));
    }

    @ParameterizedTest
    @MethodSource("cases")
    void aFenceChangesNoResult(Library db, Operation operation) {
        Supplier<Runnable> read = () -> operation.read.apply(db);
        for (Shape shape : Shape.values()) {
            String where = db + ", " + operation + ", " + shape;
            boolean hasEntities = db instanceof Library.Hibernate && shape != Shape.AROUND_BOTH;
            assertEquals(operation.result, result(shape, this::inTransaction, read), where + ", plain");
            String updated = result(shape, locked::fenced, read);
            // In the caller's transaction, MySQL's snapshot hides the new version, and is older than a row that was locked.
            boolean hasOldSnapshot = isMySql && shape != Shape.OPEN_IN_VIEW;
            boolean conflicts = hasEntities && (hasOldSnapshot ? List.of(EARLY_ROW_LOCK) : List.of(EARLY_PAYMENT, EAGER_LOAD)).contains(operation.name);
            assertEquals(conflicts ? "conflict" : operation.result, updated, where + ", fenced");
        }
    }

    @Test
    void aRowThatANativeQueryHasLockedIsNotSetBack() {
        Supplier<Runnable> read = () -> {
            chargeMeanwhile();
            Wallet wallet = (Wallet) entities.createNativeQuery("SELECT * FROM wallet WHERE id = 1 FOR UPDATE", Wallet.class).getSingleResult();
            return () -> wallet.balance -= 100;
        };
        assertSameOrConflict(read, 800, isMySql);
    }

    @Test
    void aCollectionThatAFetchJoinHasFilteredIsAConflict() {
        Supplier<Runnable> read = () -> {
            Item item = entities.createQuery("select i from Item i join fetch i.tags t where t = 'due'", Item.class).getSingleResult();
            return () -> entities.find(Wallet.class, 1L).balance -= 100 * item.tags.size();
        };
        assertSameOrConflict(read, 900, true);
    }

    @Test
    void aCollectionThatALockingQueryHasFetchedIsNotSetBack() {
        Supplier<Runnable> read = () -> {
            assertEquals(1000, balance());
            meanwhile("INSERT INTO item_tags (item_id, tags) VALUES (1, 'new')");
            Item item = entities.createQuery("from Item i join fetch i.tags", Item.class).setLockMode(LockModeType.PESSIMISTIC_WRITE).getSingleResult();
            return () -> entities.find(Wallet.class, 1L).balance -= 100 * item.tags.size();
        };
        assertSameOrConflict(read, fetchesFromTheSnapshot() ? 800 : 700, isMySql && !fetchesFromTheSnapshot());
    }

    @Test
    void aRowThatALockingQueryHasFetchedIsNotSetBack() {
        Supplier<Runnable> read = () -> {
            meanwhile("UPDATE purchase SET wallet_id = 1");
            chargeMeanwhile();
            Purchase purchase = entities.createQuery("from Purchase p join fetch p.wallet", Purchase.class)
                    .setLockMode(LockModeType.PESSIMISTIC_WRITE).getSingleResult();
            return () -> purchase.wallet.balance -= 100;
        };
        int balance = fetchesFromTheSnapshot() ? 900 : 800;
        assertSameOrConflict(read, balance, isMySql && !fetchesFromTheSnapshot());
    }

    /**
     * Hibernate 7 sends MySQL {@code FOR UPDATE OF} the root table, so a locking query reads the joined tables from the snapshot, and loses
     * an update even without quorlock. Hibernate 6 locks all tables, and MariaDB has no {@code OF}.
     */
    private boolean fetchesFromTheSnapshot() {
        return !Version.getVersionString().startsWith("6.") && app.context().getEnvironment().getProperty("spring.datasource.url").startsWith("jdbc:mysql");
    }

    private void assertSameOrConflict(Supplier<Runnable> read, int plainBalance, boolean conflicts) {
        String rest = " BASIC, 1000 GOLD, nobody";
        assertEquals("committed: " + plainBalance + rest, resultWithTags(Shape.BETWEEN, this::inTransaction, read), "plain");
        assertEquals("committed: " + plainBalance + rest, resultWithTags(Shape.AROUND_BOTH, locked::fenced, read), "inside the fence");
        assertEquals(conflicts ? "conflict" : "committed: " + plainBalance + rest, resultWithTags(Shape.BETWEEN, locked::fenced, read), "before the fence");
    }

    /** The tags are reset before the transaction, because a claim begins MySQL's snapshot. */
    private String resultWithTags(Shape shape, Consumer<Runnable> method, Supplier<Runnable> read) {
        jdbc.update("DELETE FROM item_tags");
        jdbc.update("INSERT INTO item_tags (item_id, tags) VALUES (1, 'due'), (1, 'paid')");
        return result(shape, method, read);
    }

    private String result(Shape shape, Consumer<Runnable> method, Supplier<Runnable> read) {
        fillWallets();
        String outcome = "committed";
        try {
            run(shape, method, read);
        } catch (ConflictException conflict) {
            return "conflict";
        } catch (OptimisticLockingFailureException outdated) {
            outcome = "outdated";
        } catch (UnexpectedRollbackException rollback) {
            outcome = "rolled back";
        } catch (ArithmeticException own) {
            outcome = own.getMessage();
        }
        List<String> wallets = jdbc.queryForList("SELECT CONCAT(balance, ' ', tier) FROM wallet ORDER BY id", String.class);
        return outcome + ": " + String.join(", ", wallets) + ", " + jdbc.queryForObject("SELECT payer FROM purchase", String.class);
    }

    private void run(Shape shape, Consumer<Runnable> method, Supplier<Runnable> read) {
        switch (shape) {
            case AROUND_BOTH -> method.accept(() -> method.accept(read.get()));
            case AROUND_THE_WRITE -> inTransaction(() -> method.accept(read.get()));
            case BETWEEN -> inTransaction(() -> {
                Runnable write = read.get();
                method.accept(() -> {});
                write.run();
            });
            case OPEN_IN_VIEW -> inView(() -> method.accept(app.bean(TransactionTemplate.class).execute(status -> read.get())));
        }
    }
}
