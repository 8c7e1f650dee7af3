package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.annotation.PostConstruct;
import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.aop.framework.autoproxy.DefaultAdvisorAutoProxyCreator;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.scheduling.annotation.Async;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;
import reactor.core.publisher.Mono;
import shop.Work;

/** The annotation without a database. */
@SuppressWarnings({"unused", "UnusedMethod", "EffectivelyPrivate"})
class AnnotationTest {
    record Order(long item, String note) {}

    interface Reports {
        @WithLock(name = "'${shop.name:shop}/report'", waitTime = " 0 ", ttl = "${shop.ttl:10 m}")
        List<String> report();
    }

    static class Shop implements Reports {
        @Autowired
        Shop self;

        @Override
        public List<String> report() {
            assertTrue(CurrentLease.get().remaining().toMinutes() >= 5);
            return CurrentLease.get().names();
        }

        @WithLock(name = "'orders/' + #order.item + '/' + #order.note.trim()")
        public String byProperty(Order order) {
            return CurrentLease.get().name();
        }

        @WithLock(name = "'any/' + #p0")
        public String byValue(Object value) {
            return CurrentLease.get().name();
        }

        @WithLock(name = "#orders.!['orders/' + item]")
        public List<String> all(List<Order> orders) {
            return CurrentLease.get().names();
        }

        @WithLock(name = "#name", waitTime = "0")
        public <T> T run(String name, Callable<T> work) throws Exception {
            return work.call();
        }
    }

    private interface Check {
        void run(Shop shop, Client client) throws Exception;
    }

    private static void withShop(Check check) {
        Contexts.inMemory().withAllowCircularReferences(true).withBean(Shop.class).run(context -> {
            check.run(context.getBean(Shop.class), context.getBean(Client.class));
            assertEquals(0, context.getBean(Client.class).stats().holding());
        });
    }

    @Test
    void namesComeFromArgumentsWhichStayText() {
        withShop((shop, client) -> {
            assertEquals(List.of("shop/report"), shop.report());
            String note = "#{T(java.lang.System).exit(1)} ${user.home} ' + #p0";
            assertEquals("orders/7/" + note, shop.byProperty(new Order(7, note)));
            assertEquals(note, shop.run(note, () -> CurrentLease.get().name()));
            assertEquals(List.of("orders/2", "orders/1"), shop.all(List.of(new Order(2, ""), new Order(1, ""), new Order(2, ""))));
        });
    }

    @Test
    void aValueThatWouldNotNameOneLockIsRefused() {
        withShop((shop, client) -> {
            Contexts.assertContains(assertThrows(InvalidArgumentException.class, () -> shop.byValue(null)).getMessage(), "is null");
            for (Object value : List.of(new Object(), new long[] {1}, Optional.of(new Object()), Optional.of(new byte[1]))) {
                Contexts.assertContains(assertThrows(InvalidArgumentException.class, () -> shop.byValue(value)).getMessage(), "toString");
            }
            assertEquals("any/Optional[ada@cafe.org]", shop.byValue(Optional.of("ada@cafe.org")));
            assertThrows(InvalidArgumentException.class, () -> shop.byValue(List.of(1, 2)));
            assertThrows(InvalidArgumentException.class, () -> shop.byProperty(null));
            assertThrows(InvalidArgumentException.class, () -> shop.all(List.of()));
        });
    }

    @Test
    void callsNestOnOneThreadAndExcludeOthers() {
        withShop((shop, client) -> shop.run("job", () -> {
            Lease outer = CurrentLease.get();
            assertEquals(outer.fence(), shop.run("job", () -> CurrentLease.get().fence()));
            assertSame(outer, CurrentLease.get());
            return CompletableFuture.runAsync(() -> assertThrows(LockBusyException.class, () -> shop.run("job", () -> 0))).join();
        }));
        assertThrows(IllegalStateException.class, CurrentLease::get);
    }

    @Test
    void aCheckedExceptionArrivesUnchangedAndALossInterrupts() {
        withShop((shop, client) -> {
            assertThrows(IOException.class, () -> shop.run("job", () -> Files.size(Path.of("no such file"))));
            assertThrows(LockLostException.class, () -> shop.run("job", () -> {
                client.breakLock("job");
                assertThrows(Exception.class, CurrentLease.get().confirmAsync()::join);
                return new LinkedBlockingQueue<>().take();
            }));
        });
    }

    static class Private {
        @WithLock(name = "'a'")
        private void run() {}
    }

    static class Static {
        @WithLock(name = "'a'")
        public static void run() {}
    }

    static class Final {
        @WithLock(name = "'a'")
        public final void run() {}
    }

    static final class FinalClass {
        @WithLock(name = "'a'")
        public void run() {}
    }

    static class Asynchronous {
        @Async
        @WithLock(name = "'a'")
        public void run() {}
    }

    static class Initializer {
        @PostConstruct
        @WithLock(name = "'a'")
        public void run() {}
    }

    static class Initializing implements InitializingBean {
        @Override
        @WithLock(name = "'a'")
        public void afterPropertiesSet() {}
    }

    @WithLock(name = "'a'")
    @Retention(RetentionPolicy.RUNTIME)
    @interface Composed {}

    @Composed
    static class WholeClass {}

    static class Streaming {
        @WithLock(name = "'job'")
        public Stream<String> run() {
            return Stream.empty();
        }
    }

    static class Reactive {
        @WithLock(name = "'a'")
        public Mono<String> run() {
            return Mono.empty();
        }
    }

    static class Deferred {
        @WithLock(name = "'a'")
        public CompletableFuture<String> run() {
            return new CompletableFuture<>();
        }
    }

    static class Unquoted {
        @WithLock(name = "stock/#id")
        public void run(long id) {}
    }

    static class Template {
        @WithLock(name = "stock:#{id}")
        public void run(long id) {}
    }

    static class Misspelt {
        @WithLock(name = "'stock/' + #idd")
        public void run(long id) {}
    }

    static class NoUnit {
        @WithLock(name = "'a'", waitTime = "5")
        public void run() {}
    }

    static class NoDataSource {
        @WithLock(name = "'a'", fenced = true, dataSource = "orders")
        public void run() {}
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            Private      | Private.run: it is private
            Static       | it is static
            Final        | it is final
            FinalClass   | its class is final
            Asynchronous | it is @Async
            Initializer  | @PostConstruct
            Initializing | without the proxy
            WholeClass   | belongs on methods
            Reactive     | its Mono would do the work after the release
            Streaming    | its Stream would do the work after the release
            Deferred     | its CompletableFuture would
            Unquoted     | stock is neither text nor a parameter
            Template     | put text in single quotes
            Misspelt     | the method has no parameter #idd
            NoUnit       | waitTime = "5": must be a duration with a unit
            NoDataSource | orders
            """)
    void aMistakeFailsAtStartUpEvenInALazyBean(String type, String reason) throws ClassNotFoundException {
        Class<?> bean = Class.forName(AnnotationTest.class.getName() + "$" + type);
        Contexts.assertFails(Contexts.inMemory().withBean(bean), reason);
        Contexts.assertFails(Contexts.inMemory().withInitializer(context ->
                ((GenericApplicationContext) context).registerBean(bean, definition -> definition.setLazyInit(true))), reason);
    }

    @Test
    void aBeanThatCannotBeProxiedAnyMoreFailsAtStartUp() {
        Contexts.assertFails(Contexts.inMemory().withInitializer(context -> {
            ((GenericApplicationContext) context).registerBean("shop", Shop.class, Shop::new);
            context.getBeanFactory().registerSingleton("shop", new Shop());
        }), "created before Spring could proxy it");
    }

    @Test
    void aSecondProxyFailsAtStartUp() {
        Contexts.assertFails(Contexts.inMemory().withUserConfiguration(TransactionTest.TransactionsFirst.class).withBean(Work.class)
                .withBean(DefaultAdvisorAutoProxyCreator.class, () -> {
                    DefaultAdvisorAutoProxyCreator creator = new DefaultAdvisorAutoProxyCreator();
                    creator.setProxyTargetClass(true);
                    return creator;
                }), "second proxy");
    }
}
