package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static quorlock.testbed.Await.until;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

class LoggingTest extends ServerTest {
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
