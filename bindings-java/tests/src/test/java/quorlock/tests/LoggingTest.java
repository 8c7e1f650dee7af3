package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import quorlock.Client;

class LoggingTest extends ServerTest {
    /** Its drain ends before its work does. It exits as soon as the client is closed. */
    static final class Program {
        private Program() {}

        public static void main(String[] args) {
            Client client = Client.create(args[0]);
            Runtime.getRuntime().addShutdownHook(new Thread(() -> client.close(Duration.ofSeconds(1))));
            client.lock("report").callAsync(lease -> {
                System.out.println("working");
                return new CompletableFuture<>();
            }).join();
        }
    }

    /** It never uses its client, so it looks up no host. */
    static final class UnreadablePassword {
        private UnreadablePassword() {}

        public static void main(String[] args) throws InterruptedException, IOException {
            Path file = Files.writeString(Files.createTempFile("pgpass", ""), "*:*:*:app:f\u00fcr", StandardCharsets.ISO_8859_1);
            CountDownLatch warned = new CountDownLatch(1);
            Logger logger = Logger.getLogger("quorlock");
            logger.setFilter(record -> {
                System.out.println(record.getLevel() + " " + record.getMessage());
                warned.countDown();
                return false;
            });
            Client client = Client.create("postgresql://app@127.0.0.1:1/shop?passfile=" + file);
            Files.delete(file);
            warned.await();
            client.close();
            logger.setFilter(null);
        }
    }

    @Test
    void aNameIsEscapedInWarnings() {
        BlockingQueue<String> lines = new LinkedBlockingQueue<>();
        Logger logger = Logger.getLogger("quorlock");
        logger.setFilter(record -> record.getMessage().contains("forged") && lines.add(record.getMessage()));
        try {
            String name = "a\nSEVERE: forged\u001b[2J";
            client.lock(name).renew(false).acquire();
            client.breakLock(name);
            until("the warning is logged", () -> lines.stream().anyMatch(line -> line.startsWith("lock broken")));
            lines.forEach(line -> assertTrue(line.contains("name=a\\nSEVERE: forged\\u{1b}[2J "), line));
        } finally {
            logger.setFilter(null);
        }
    }

    @Test
    void aStoredResultIsLoggedByTheLevelAtItsCall() throws InterruptedException {
        BlockingQueue<String> lines = new LinkedBlockingQueue<>();
        Logger logger = Logger.getLogger("quorlock");
        logger.setFilter(record -> record.getMessage().startsWith("skipping a job") && lines.add(record.getMessage()));
        try {
            for (String name : List.of("quiet", "logged")) {
                logger.setLevel(name.equals("quiet") ? Level.WARNING : Level.INFO);
                client.runOnce(name, TTL).run(_ -> {});
                client.runOnce(name, TTL).run(_ -> {});
            }
            assertTrue(lines.take().endsWith("name=logged"));
        } finally {
            logger.setLevel(null);
            logger.setFilter(null);
        }
    }

    @Test
    void theFirstClientWarnsOfAnUnreadablePasswordFile() throws Exception {
        try (Jvm jvm = Jvm.run(List.of(), UnreadablePassword.class)) {
            String output = jvm.awaitExit(0);
            assertTrue(output.contains("WARNING an entry of the password file cannot be read"), output);
        }
    }

    @Test
    @Tag("slow")
    void aLossDuringTheShutdownIsLogged() throws Exception {
        try (Jvm jvm = Jvm.run(List.of(), Program.class, url)) {
            jvm.awaitLine("working");
            jvm.terminate();
            String output = jvm.awaitExit(143);
            assertTrue(output.lines().anyMatch(line -> line.startsWith("quorlock WARNING: ") && line.contains("report")), output);
        }
    }

    @Test
    void aBlockedHandlerDelaysNoCallAndGetsItsEventsLater() throws InterruptedException {
        CompletableFuture<Boolean> unblock = new CompletableFuture<>();
        BlockingQueue<LogRecord> records = new LinkedBlockingQueue<>();
        Handler handler = new Handler() {
            @Override
            public void publish(LogRecord record) {
                records.add(record);
                unblock.join();
            }

            @Override
            public void flush() {}

            @Override
            public void close() {}
        };
        Logger logger = Logger.getLogger("quorlock");
        logger.addHandler(handler);
        try {
            lose(client.lock("first").acquire());
            until("the handler is blocked", () -> !records.isEmpty());
            lose(client.lock("second").label("it's {0}").acquire());
            unblock.complete(true);
            LogRecord record = records.take();
            while (!record.getMessage().contains("second")) {
                record = records.take();
            }
            assertEquals(Level.WARNING, record.getLevel());
            assertTrue(record.getMessage().contains("lease lost") && record.getMessage().contains("it's {0}"), record::getMessage);
        } finally {
            unblock.complete(true);
            logger.removeHandler(handler);
        }
    }
}
