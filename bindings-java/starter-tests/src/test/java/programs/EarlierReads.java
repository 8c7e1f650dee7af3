package programs;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Date;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import programs.Store.Customer;
import programs.Store.Invoice;
import programs.Store.Product;
import programs.Store.Products;
import programs.Store.Purchase;
import quorlock.ConflictException;

/** Programs that read before they call a {@code @WithLock} method, fenced and not. Each gets the right result, or is refused before it writes. */
@SuppressWarnings("JavaUtilDate")
abstract class EarlierReads extends Programs {
    /** {@code JOINS} is right, unless its caller's transaction has a snapshot. */
    private enum Result { RIGHT, JOINS, NEEDS_FENCE, REFUSED }

    private record Command(Product product) {}

    private final Products products;
    private final boolean hasSnapshots;
    private final List<DynamicTest> tests = new ArrayList<>();
    private volatile boolean isFenced;
    private volatile String committed;

    EarlierReads(ConfigurableApplicationContext context, boolean hasSnapshots) {
        super(context);
        products = context.getBean(Products.class);
        this.hasSnapshots = hasSnapshots;
    }

    @TestFactory
    List<DynamicTest> programs() {
        // A request with open-in-view.
        works("no lookup", () -> {
            rival();
            sell();
            left(98);
        });
        works("a filter loads the user", () -> {
            user();
            rival();
            sell();
            left(98);
        });
        works("the controller loads the product", () -> {
            product(1);
            rival();
            sell();
            left(98);
        });
        works("both use a derived query", () -> {
            products.findBySku("a");
            rival();
            locked(() -> products.findBySku("a").quantity--);
            left(98);
        });
        works("the method only reads the product, and inserts", () -> {
            last();
            product(1);
            rival();
            locked(() -> {
                Product it = products.findBySku("a");
                if (it.quantity > 0) {
                    buy(it, null);
                }
            });
            purchases(0);
        });
        works("the response shows the controller's product", () -> {
            Product it = product(1);
            rival();
            sell();
            assertEquals(98, it.quantity);
        });
        works("the controller saves its product afterwards", () -> {
            Product it = product(1);
            sell();
            it.views++;
            products.save(it);
            left(99);
        });
        works("the response loads a returned entity's collection", () -> {
            user();
            assertEquals(1, call(1, null, () -> {
                buy(product(1), null);
                return product(1);
            }).purchases.size());
        });
        works("a later transaction changes a returned entity", () -> {
            user();
            Purchase it = call(1, null, () -> buy(product(1), null));
            work.transaction(() -> it.total = 5);
            assertEquals(5, number("SELECT total FROM purchase"));
        });
        works("the response loads the user's roles", () -> {
            Customer user = user();
            sell();
            assertEquals(1, user.roles.size());
        });
        works("a later transaction changes the user", () -> {
            Customer user = user();
            sell();
            work.transaction(() -> user.points++);
            assertEquals(1, number("SELECT points FROM customer"));
        });
        works("the user was changed before the call", () -> {
            user().points++;
            sell();
            assertEquals(1, number("SELECT points FROM customer"));
        });
        works("the user's roles are loaded, and changed later", () -> {
            Customer user = user();
            Set<String> roles = user.roles;
            assertEquals(1, roles.size());
            rival(() -> work.transaction(() -> user().points++));
            sell();
            work.transaction(() -> roles.add("buyer"));
            assertEquals(2, number("SELECT count(*) FROM role"));
        });
        works("the user is an argument", () -> {
            Customer user = user();
            rival();
            locked(user, () -> buy(product(1), user).product.quantity--);
            left(98);
            purchases(1);
        });
        works("the product is an argument", () -> {
            Product it = product(1);
            rival();
            locked(it, () -> it.quantity--);
            left(98);
        });
        works("the product is in a command, and only read", () -> {
            last();
            var command = new Command(product(1));
            rival();
            locked(command, () -> {
                if (command.product.quantity > 0) {
                    buy(command.product, null);
                }
            });
            purchases(0);
        });
        works("a proxy of the product is an argument", () -> {
            Product it = products.getReferenceById(1L);
            it.quantity();
            rival();
            locked(it, () -> assertEquals(99, it.quantity()));
        });
        works("the method compares with the request's user", () -> {
            Customer user = user();
            locked(() -> assertSame(user, user()));
        });
        works("two calls for two products", () -> {
            done(() -> sell(2));
            rival();
            sell();
            left(98);
        });
        works("two calls for one product", () -> {
            done(this::sell);
            rival();
            sell();
            left(97);
        });
        works("a seat's holder has changed", () -> {
            product(1);
            rival(() -> locked(() -> product(1).holder = user()));
            locked(() -> {
                if (product(1).holder == null) {
                    buy(product(1), null);
                }
            });
            purchases(0);
        });
        works("the stock is in an embedded object, with a Date", () -> {
            Runnable take = () -> locked(() -> {
                product(1).bin.pieces--;
                product(1).sold = new Date();
            });
            product(1);
            rival(take);
            take.run();
            assertEquals(98, number("SELECT pieces FROM product WHERE id = 1"));
        });
        works("@PostLoad derives a field", () -> {
            last();
            product(1);
            rival();
            locked(() -> {
                if (product(1).isAvailable) {
                    buy(product(1), null);
                }
            });
            purchases(0);
        });
        works("an unversioned product and an unchanged @Version", () -> {
            invoice();
            product(1);
            rival();
            sell();
            left(98);
        });
        works("a locked facade calls a transaction", () -> {
            product(1);
            rival();
            work.facade(1, () -> work.transaction(() -> product(1).quantity--));
            left(98);
        });
        works("an earlier transaction has created a parent and its child", () -> {
            done(() -> work.transaction(() -> {
                var it = new Product();
                it.id = 3L;
                entities.persist(it);
                buy(it, null);
            }));
            sell();
            left(99);
        });
        works("more requests than connections, after the user", () -> {
            crowd(() -> {
                user();
                sell();
            });
            left(88);
        });
        works("more requests than connections, after the product", () -> {
            crowd(() -> {
                product(1);
                sell();
            });
            left(88);
        });

        // The caller has a transaction.
        add(Result.JOINS, "the caller loads the user", () -> {
            work.transaction(() -> {
                user();
                rival();
                sell();
            });
            left(98);
        });
        add(Result.JOINS, "the caller loads the product", () -> {
            work.transaction(() -> {
                product(1);
                rival();
                sell();
            });
            left(98);
        });
        add(Result.JOINS, "the caller changes the user", () -> {
            work.transaction(() -> {
                user().points++;
                sell();
            });
            left(99);
            assertEquals(1, number("SELECT points FROM customer"));
        });
        add(Result.JOINS, "the caller counts a view of the product", () -> {
            work.transaction(() -> {
                product(1).views++;
                rival();
                sell();
            });
            left(98);
            assertEquals(1, number("SELECT views FROM product WHERE id = 1"));
        });
        add(Result.JOINS, "the caller creates an order", () -> {
            work.transaction(() -> {
                buy(product(1), user()).total = 5;
                rival();
                sell();
            });
            left(98);
            assertEquals(5, number("SELECT total FROM purchase"));
        });
        add(Result.JOINS, "a cart", () -> {
            work.transaction(() -> {
                products.findAll();
                rival();
                sell(2);
                sell();
                sell();
            });
            left(97);
        });
        add(Result.JOINS, "a test reads, calls and rolls back", () -> work.transaction(() -> {
            Product it = product(1);
            sell();
            assertEquals(99, it.quantity);
            rollBack();
        }));
        add(Result.JOINS, "a test saves fixtures, calls and rolls back", () -> work.transaction(() -> {
            var it = new Product();
            it.id = 3L;
            it.quantity = 5;
            entities.persist(it);
            buy(it, null);
            entities.flush();
            sell(3);
            assertEquals(4, it.quantity);
            rollBack();
        }));
        works("an after-commit listener", () -> {
            work.transaction(() -> context.publishEvent(new Application.Committed(this::sell)));
            left(99);
        });
        works("an after-commit listener, after a lookup", () -> {
            work.transaction(() -> {
                product(1);
                rival();
                context.publishEvent(new Application.Committed(this::sell));
            });
            left(98);
        });
        works("a listener after a call with the same name", () -> {
            locked(() -> {
                product(1).quantity--;
                context.publishEvent(new Application.Committed(this::sell));
            });
            left(98);
        });
        works("a listener calls a locked facade", () -> {
            work.transaction(() -> context.publishEvent(new Application.Committed(() -> work.facade(1, () -> work.transaction(() -> product(1).quantity--)))));
            left(99);
        });

        // These would be wrong, or cannot be told from one that is.
        refused("the product was changed before the call", () -> {
            product(1).quantity--;
            rival();
            sell();
            left(97);
        });
        refused("the product has been deleted", () -> {
            product(1);
            rival(() -> products.deleteById(1L));
            locked(() -> assertEquals(false, products.findById(1L).isPresent()));
        });
        refused("the caller checks a @Version, and writes it later", () -> {
            Consumer<Runnable> pay = meanwhile -> work.transaction(() -> {
                Invoice it = invoice();
                if (it.paid) {
                    return;
                }
                meanwhile.run();
                sell();
                it.paid = true;
            });
            pay.accept(() -> rival(() -> pay.accept(() -> {})));
            left(99);
        });
        refused("the controller checks a @Version, and the method writes it", () -> {
            Runnable pay = () -> locked(() -> {
                invoice().paid = true;
                product(1).quantity--;
            });
            if (!invoice().paid) {
                rival(pay);
                pay.run();
            }
            left(99);
        });
        refused("a lookup of a contended product with a @Version", () -> {
            Runnable take = () -> locked(() -> invoice().quantity--);
            invoice();
            rival(take);
            take.run();
            assertEquals(98, number("SELECT quantity FROM invoice"));
        });
        refused("an unrelated @Version has changed", () -> {
            invoice();
            rival(() -> work.transaction(() -> invoice().paid = true));
            sell();
            left(99);
        });
        refused("the controller has loaded the contended collection", () -> {
            Runnable book = () -> locked(() -> {
                if (product(1).purchases.isEmpty()) {
                    buy(product(1), null);
                }
            });
            assertEquals(0, product(1).purchases.size());
            rival(book);
            book.run();
            purchases(1);
        });
        refused("a query has loaded a part of a collection", () -> {
            rival(() -> work.transaction(() -> {
                buy(product(1), null).total = 5;
                buy(product(1), null);
            }));
            Product it = entities.createQuery("select p from product p join fetch p.purchases b where b.total = 5", Product.class).getSingleResult();
            sell(2);
            assertEquals(1, it.purchases.size());
        });
        refused("the caller has read at REPEATABLE READ", () -> {
            Runnable book = () -> locked(() -> {
                if (db.queryForObject("SELECT count(*) FROM purchase", int.class) == 0) {
                    db.update("INSERT INTO purchase (total) VALUES (0)");
                }
            });
            work.repeatable(() -> {
                db.queryForList("SELECT * FROM customer");
                rival(book);
                book.run();
            });
            purchases(1);
        });
        add(Result.NEEDS_FENCE, "the caller has read nothing at REPEATABLE READ", () -> {
            work.repeatable(() -> locked(() -> db.update("UPDATE product SET quantity = 99")));
            left(99);
        });
        works("a retry of the whole request after a conflict", () -> {
            Runnable take = () -> locked(() -> invoice().quantity--);
            invoice();
            rival(take);
            assertThrows(ConflictException.class, take::run);
            take.run();
            assertEquals(98, number("SELECT quantity FROM invoice"));
        });
        works("a callback after the commit of a locked transaction", () -> {
            locked(() -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    sell();
                    work.facade(1, () -> db.update("UPDATE product SET quantity = quantity - 1"));
                }
            }));
            left(98);
        });
        return tests;
    }

    private void works(String name, Runnable body) {
        add(Result.RIGHT, name, body);
    }

    private void refused(String name, Runnable body) {
        add(Result.REFUSED, name, body);
    }

    private void add(Result result, String name, Runnable body) {
        for (boolean fenced : List.of(false, true)) {
            tests.add(DynamicTest.dynamicTest(name + (fenced ? ", fenced" : ""), () -> {
                boolean needsFence = result == Result.NEEDS_FENCE || (result == Result.JOINS && hasSnapshots);
                // A rival has committed after the snapshot of these.
                boolean isOutdated = result == Result.JOINS && hasSnapshots && name.matches("the caller (loads|counts|creates).*|a cart");
                assertEquals(result == Result.REFUSED || isOutdated || (needsFence && !fenced), isRefused(body, fenced), name);
            }));
        }
    }

    private boolean isRefused(Runnable body, boolean fenced) {
        isFenced = fenced;
        done(() -> meanwhile("DELETE FROM purchase", "DELETE FROM product", "DELETE FROM role", "DELETE FROM customer", "DELETE FROM invoice",
                "INSERT INTO customer (id, points, settings) VALUES (1, 0, '{}')", "INSERT INTO role (customer_id, roles) VALUES (1, 'user')",
                "INSERT INTO invoice (id, version, paid, quantity) VALUES (1, 0, false, 100)",
                "INSERT INTO product (id, sku, quantity, views, pieces) VALUES (1, 'a', 100, 0, 100), (2, 'b', 100, 0, 100)"));
        try {
            request(body);
            return false;
        } catch (RuntimeException error) {
            Throwable cause = NestedExceptionUtils.getMostSpecificCause(error);
            if (!(cause instanceof ConflictException || cause instanceof IllegalTransactionStateException)) {
                throw error;
            }
            assertEquals(committed, data(), "the refusal came after a write");
            return true;
        }
    }

    private Product product(long id) {
        return products.findById(id).orElseThrow();
    }

    private Customer user() {
        return entities.find(Customer.class, 1L);
    }

    private Invoice invoice() {
        return entities.find(Invoice.class, 1L);
    }

    private Purchase buy(Product product, Customer customer) {
        Purchase purchase = new Purchase();
        purchase.product = product;
        purchase.customer = customer;
        entities.persist(purchase);
        return purchase;
    }

    private <T> T call(long id, Object argument, Supplier<T> body) {
        return isFenced ? work.fenced(id, argument, body) : work.plain(id, argument, body);
    }

    private void locked(Object argument, Runnable body) {
        call(1, argument, () -> {
            body.run();
            return null;
        });
    }

    private void locked(Runnable body) {
        locked(null, body);
    }

    private void sell(long id) {
        call(id, null, () -> product(id).quantity--);
    }

    private void sell() {
        sell(1);
    }

    private String data() {
        return elsewhere(() -> Stream.of("customer", "product", "purchase", "invoice")
                .map(table -> db.queryForList("SELECT * FROM " + table + " ORDER BY id")).toList().toString());
    }

    private void done(Runnable step) {
        step.run();
        committed = data();
    }

    /** Another request gets there first. */
    private void rival(Runnable request) {
        done(() -> start(request).join());
    }

    private void rival() {
        rival(this::sell);
    }

    private void left(int pieces) {
        assertEquals(pieces, number("SELECT quantity FROM product WHERE id = 1"));
    }

    private void purchases(int count) {
        assertEquals(count, number("SELECT count(*) FROM purchase"));
    }

    private void last() {
        done(() -> meanwhile("UPDATE product SET quantity = 1"));
    }

    private static void rollBack() {
        TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
    }

    /** Twelve requests at once, on a pool of four connections. */
    private void crowd(Runnable body) {
        Collections.nCopies(12, body).stream().map(it -> start(() -> request(it))).toList().forEach(CompletableFuture::join);
    }
}
