package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Logger;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;

@Tag("slow")
class ExitTest extends ServerTest {
    /** Acquires the lock "job", and exits in the way that its second argument names. */
    static final class Program {
        private Program() {}

        public static void main(String[] args) throws Exception {
            Client client = Client.builder(args[0]).ttl(Duration.ofMinutes(30)).build();
            Lock lock = client.lock("job");
            Lease lease = switch (args[1]) {
                case "daemon thread" -> acquireOnDaemon(lock);
                case "future" -> lock.acquireAsync().join();
                default -> lock.acquire();
            };
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                client.lock("hook").run(own -> lease.confirm());
                System.out.println("the hook has used the locks");
            }));
            System.out.println("holding");
            switch (args[1]) {
                case "System.exit" -> System.exit(3);
                case "halt" -> Runtime.getRuntime().halt(4);
                case "exception" -> throw new IllegalStateException("uncaught");
                case "exit on another thread" -> {
                    new Thread(() -> System.exit(5)).start();
                    new CountDownLatch(1).await();
                }
                case "SIGTERM" -> new CountDownLatch(1).await();
                default -> {}
            }
        }

        private static Lease acquireOnDaemon(Lock lock) {
            CompletableFuture<Lease> lease = new CompletableFuture<>();
            Thread thread = new Thread(() -> {
                lease.complete(lock.acquire());
                new CompletableFuture<>().join();
            });
            thread.setDaemon(true);
            thread.start();
            return lease.join();
        }
    }

    /** Checks that it is the only instance, and exits after its lease and client have been collected. */
    static final class SingleInstance {
        private static final Logger LOGGER = Logger.getLogger("quorlock");

        private SingleInstance() {}

        public static void main(String[] args) throws Exception {
            AtomicBoolean warned = new AtomicBoolean();
            LOGGER.setFilter(record -> record.getMessage().startsWith("a lease was dropped") && warned.compareAndSet(false, true));
            WeakReference<Lease> lease = new WeakReference<>(Client.builder(args[0]).ttl(Duration.ofMinutes(30)).build().lock("job").acquire());
            while (!lease.refersTo(null) || !warned.get()) {
                System.gc();
                Thread.sleep(10);
            }
        }
    }

    @Test
    void theExitReleasesACollectedLease() throws Exception {
        try (Jvm jvm = Jvm.run(List.of(), SingleInstance.class, url)) {
            jvm.awaitExit(0);
        }
        until("the lock is free", () -> !testbed.isHeld("job"));
    }

    @ParameterizedTest
    @CsvSource({
        "end of main, 0, false", "System.exit, 3, false", "exception, 1, false",
        "daemon thread, 0, true", "future, 0, true", "exit on another thread, 5, true", "SIGTERM, 143, true", "halt, 4, true"
    })
    void theExitReleasesOnlyLeasesWhoseWorkIsOver(String how, int status, boolean staysHeld) throws Exception {
        try (Jvm jvm = Jvm.run(List.of(), Program.class, url, how)) {
            jvm.awaitLine("holding");
            if (how.equals("SIGTERM")) {
                jvm.terminate();
            }
            assertEquals(!how.equals("halt"), jvm.awaitExit(status).contains("the hook has used the locks"));
        }
        if (staysHeld) {
            assertTrue(testbed.isHeld("job"));
        } else {
            until("the lock is free", () -> !testbed.isHeld("job"));
        }
    }
}
