package quorlock.tests;

import java.lang.ref.Reference;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.Lock;
import quorlock.QuorlockException;

@Tag("slow")
class FullHeapTest extends ServerTest {
    /** Four threads take their locks in a loop, while the main thread fills the heap 30 times. */
    static final class Program {
        private static final int WORKERS = 4;

        private Program() {}

        public static void main(String[] args) throws InterruptedException {
            Client client = Client.builder(args[0]).ttl(Duration.ofSeconds(3)).build();
            List<AtomicLong> counts = new ArrayList<>();
            for (int i = 0; i < WORKERS; i++) {
                counts.add(startWorker(client.lock("job" + i)));
            }
            awaitProgress(counts);
            for (int i = 0; i < 30; i++) {
                fillHeap();
            }
            awaitProgress(counts);
            System.out.println("all workers continue");
        }

        private static AtomicLong startWorker(Lock lock) {
            AtomicLong count = new AtomicLong();
            Thread thread = new Thread(() -> {
                while (true) {
                    try {
                        lock.acquire().close();
                        count.incrementAndGet();
                    } catch (OutOfMemoryError | QuorlockException failed) {
                        // The lease is released all the same, so a later round succeeds.
                    }
                }
            });
            thread.setDaemon(true);
            thread.start();
            return count;
        }

        private static void awaitProgress(List<AtomicLong> counts) throws InterruptedException {
            for (AtomicLong count : counts) {
                for (long goal = count.get() + 20; count.get() < goal; Thread.sleep(50)) {
                    System.gc();
                }
            }
        }

        /** Small objects leave no room for the other threads either. */
        private static void fillHeap() throws InterruptedException {
            Object[] chain = null;
            try {
                while (true) {
                    chain = new Object[] {chain};
                }
            } catch (OutOfMemoryError full) {
                Thread.sleep(50);
            } finally {
                Reference.reachabilityFence(chain);
            }
        }
    }

    @Test
    void aFullHeapLeavesNoCallerWaitingAndNoLockHeld() throws Exception {
        try (Jvm jvm = Jvm.run(List.of("-Xmx16m"), Program.class, url)) {
            jvm.awaitLine("all workers continue");
        }
    }
}
