package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.support.GenericApplicationContext;
import quorlock.Client;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;
import shop.SelfCaller;

/** Beans that call their own locked method. Either the call has a lock, or the application does not start. */
@SuppressWarnings({"unused", "UnusedMethod", "EffectivelyPrivate"})
class SelfCallTest {
    static class Stock {
        @WithLock(name = "'stock/' + #id")
        public void decrease(long id) {
            CurrentLease.get().ensureHeld();
        }
    }

    static class Direct extends Stock {
        public void run() {
            decrease(1);
        }
    }

    static class InLambda extends Stock {
        void run(List<Long> ids, double share) {
            ids.forEach(id -> List.of(1).forEach(copies -> decrease((long) (id * share))));
        }
    }

    static class ByReference extends Stock {
        protected void run(List<Long> ids) {
            ids.forEach(this::decrease);
        }
    }

    static class ThroughPrivateMethods extends Stock {
        public void run() {
            countDown(3);
        }

        private void countDown(int left) {
            if (left > 0) {
                countDown(left - 1);
            } else {
                sell(1, this);
            }
        }

        private static void sell(long id, Stock stock) {
            stock.decrease(id);
        }
    }

    static class ThroughSuper extends Stock {
        public void run() {
            super.decrease(1);
        }
    }

    static class InConstructor extends Stock {
        final LongConsumer handler = this::decrease;
    }

    /** The receiver lies under arguments that use each kind of instruction. */
    static class ComplexArguments extends Stock {
        static long total;
        long count;
        int calls;

        public void run(long[] ids, int[] counts, double share, String kind, Object any) {
            Stock alias = this;
            synchronized (ComplexArguments.class) {
                try {
                    total = Long.parseLong(kind);
                } catch (NumberFormatException notANumber) {
                    alias.decrease(ids[0]++ + counts[1]++ + count++ + calls++ + (total <<= 2) + (share > 0.5 ? -ids.clone().length : new int[2][3].length)
                            + (any instanceof String text ? (kind + text).length() : new StringBuilder(kind).length()) + (count < total ? 1 : 0)
                            + switch (calls) {
                                case 1, 2, 3 -> new long[1].length;
                                default -> new String[1].length;
                            });
                }
            }
        }
    }

    abstract static class Template<T> {
        public void run(T item) {
            step(item);
        }

        protected abstract void step(T item);
    }

    static class InheritedCaller extends Template<String> {
        @Override
        @WithLock(name = "#item")
        protected void step(String item) {}
    }

    /** javac adds a bridge for each public method that a public class inherits from one that is not. */
    public static class BehindVisibilityBridge extends Direct {}

    static class OverriddenButCalled extends Direct {
        @Override
        public void run() {
            super.run();
        }
    }

    interface Sales {
        void sell(long id);

        default void sellAll(List<Long> ids) {
            ids.forEach(this::sell);
        }
    }

    static class InDefaultMethod implements Sales {
        @Override
        @WithLock(name = "'stock/' + #id")
        public void sell(long id) {}
    }

    interface Handler<T> {
        @WithLock(name = "'handler'")
        void handle(T message);
    }

    static class AnnotatedInInterface implements Handler<String> {
        @Override
        public void handle(String message) {}

        public void run() {
            ((Handler<String>) this).handle("");
        }
    }

    static class ThroughFinalMethod extends Stock {
        public void run() {
            sell();
        }

        public final void sell() {
            decrease(1);
        }
    }

    static class TwoCallers extends Direct {
        public void restock() {
            decrease(-1);
        }
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            Direct                 | Direct.run calls Stock.decrease
            InLambda               | InLambda.run calls Stock.decrease
            ByReference            | ByReference.run calls Stock.decrease
            ThroughPrivateMethods  | ThroughPrivateMethods.run calls Stock.decrease
            ThroughSuper           | ThroughSuper.run calls Stock.decrease
            InConstructor          | the constructor of InConstructor calls Stock.decrease
            ComplexArguments       | ComplexArguments.run calls Stock.decrease
            InheritedCaller        | Template.run calls InheritedCaller.step
            BehindVisibilityBridge | Direct.run calls Stock.decrease
            OverriddenButCalled    | OverriddenButCalled.run calls Stock.decrease
            InDefaultMethod        | Sales.sellAll calls InDefaultMethod.sell
            AnnotatedInInterface   | AnnotatedInInterface.run calls AnnotatedInInterface.handle
            ThroughFinalMethod     | ThroughFinalMethod.run calls Stock.decrease
            TwoCallers             | Direct.run calls Stock.decrease, and TwoCallers.restock calls Stock.decrease
            """)
    void aCallOnThisFailsAtStartUpEvenInALazyBean(String type, String calls) throws ClassNotFoundException {
        Class<?> bean = Class.forName(SelfCallTest.class.getName() + "$" + type);
        String reason = "takes no lock, but " + calls + ". Call it from another bean";
        Contexts.assertFails(Contexts.inMemory().withBean(bean), reason);
        Contexts.assertFails(Contexts.inMemory().withInitializer(context ->
                ((GenericApplicationContext) context).registerBean(bean, definition -> definition.setLazyInit(true))), reason);
    }

    static class ThroughProxy extends Stock implements Runnable {
        @Autowired
        @Lazy
        ThroughProxy self;

        @Override
        public void run() {
            self.decrease(one());
            List.of(1L).forEach(self::decrease);
            List.of(self).forEach(other -> other.decrease(one()));
            (self != null ? self : this).decrease(1);
            Stock stock = this;
            if (self != null) {
                stock = self;
            }
            stock.decrease(1);
            sell(self, this);
        }

        private long one() {
            return 1;
        }

        private static void sell(Stock stock, Stock unused) {
            stock.decrease(1);
        }
    }

    static class UnderItsOwnLock extends Stock implements Runnable {
        @Override
        @WithLock(name = "{'stock/1', 'stock/2'}")
        public void run() {
            List.of(1L, 2L).forEach(id -> sell(id));
        }

        private void sell(long id) {
            decrease(id);
        }
    }

    static class OverridesTheLockedMethod extends FinalCaller {
        @Override
        public void decrease(long id) {
            super.decrease(id);
        }
    }

    /** A final method runs on the proxy. */
    static class FinalCaller extends Stock implements Runnable {
        @Override
        public final void run() {
            decrease(1);
        }
    }

    static class OverridesTheCaller extends Direct implements Runnable {
        @Override
        @WithLock(name = "'stock/1'")
        public void run() {
            super.run();
        }
    }

    static class Overloaded extends Stock implements Runnable {
        @Override
        public void run() {
            decrease("nothing");
        }

        public void decrease(String note) {}
    }

    /** It has a bridge to the locked method, and inherits {@code andThen}, which calls that. */
    static class Listener implements Consumer<String>, Runnable {
        @Autowired
        @Lazy
        Consumer<String> self;

        @Override
        @WithLock(name = "#message")
        public void accept(String message) {
            assertEquals(message, CurrentLease.get().name());
        }

        @Override
        public void run() {
            self.accept("stock/1");
        }
    }

    /** This is the remedy for a caller that takes the lock by hand. */
    static class SharedBody implements Runnable {
        @Autowired
        Client client;

        @WithLock(name = "'stock/1'")
        public void decrease() {
            body();
        }

        @Override
        public void run() {
            client.lock("stock/1").run(lease -> body());
        }

        private void body() {
            assertFalse(client.lock("stock/1").tryAcquire().isPresent());
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {ThroughProxy.class, UnderItsOwnLock.class, FinalCaller.class, OverridesTheLockedMethod.class,
        OverridesTheCaller.class, Overloaded.class, Listener.class, SharedBody.class})
    void aCorrectBeanStartsAndHoldsItsLock(Class<? extends Runnable> bean) {
        Contexts.inMemory().withBean(bean).run(context -> context.getBean(bean).run());
    }

    private static final class WithoutResources extends ClassLoader {
        WithoutResources() {
            super(SelfCallTest.class.getClassLoader());
        }

        Class<?> copy(Class<?> type) throws IOException {
            try (InputStream file = getParent().getResourceAsStream(type.getName().replace('.', '/') + ".class")) {
                byte[] bytes = file.readAllBytes();
                return defineClass(type.getName(), bytes, 0, bytes.length);
            }
        }

        @Override
        public InputStream getResourceAsStream(String name) {
            return name.equals("shop/SelfCaller.class") ? null : super.getResourceAsStream(name);
        }
    }

    @Test
    void aClassWithoutAClassFileIsNotSearched() throws IOException {
        WithoutResources loader = new WithoutResources();
        Class<?> bean = loader.copy(SelfCaller.class);
        Contexts.assertFails(Contexts.inMemory().withBean(SelfCaller.class), "SelfCaller.sell calls SelfCaller.run");
        Contexts.inMemory().withClassLoader(loader).withBean(bean).run(context -> ((Runnable) context.getBean(bean)).run());
    }
}
