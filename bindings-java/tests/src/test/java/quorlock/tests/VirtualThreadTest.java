package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockLostException;

@Tag("slow")
class VirtualThreadTest extends ServerTest {
    static final class Program {
        private static int counter;
        private static long lastFence;

        private Program() {}

        public static void main(String[] args) throws Exception {
            ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();
            Client client = Client.create(args[0]);
            Lock lock = client.lock("job");
            List<Future<?>> results = new ArrayList<>();
            for (int i = 0; i < 10_000; i++) {
                results.add(threads.submit(() -> lock.call(Program::increment)));
            }
            for (Future<?> result : results) {
                result.get();
            }
            System.out.println("counter " + counter);

            System.out.println("reading " + threads.submit(() -> loseWhileReading(client)).get());

            // The threads share one carrier, which must not make one the owner of another's lease.
            Lock reentrant = client.lock("owned").reentrant(true);
            Lease lease = threads.submit(reentrant::acquire).get();
            System.out.println("entered " + threads.submit(reentrant::tryAcquire).get().isPresent());
            threads.submit(() -> client.close()).get();
            System.out.println("lost " + lease.lostReason().orElseThrow());
            Runtime.getRuntime().halt(0); // an exit would release the lease, whose thread has ended
        }

        private static String loseWhileReading(Client client) throws IOException {
            try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
                    Socket socket = new Socket(silent.getInetAddress(), silent.getLocalPort())) {
                return client.lock("read").maxHold(Duration.ofSeconds(2)).call(lease -> "byte " + socket.getInputStream().read());
            } catch (LockLostException lost) {
                return lost.reason() + " " + lost.getSuppressed()[0].getClass().getSimpleName();
            }
        }

        private static int increment(Lease lease) throws InterruptedException {
            if (lease.fence() <= lastFence) {
                throw new AssertionError("the fencing token did not increase");
            }
            lastFence = lease.fence();
            int read = counter;
            // The holder gives up its carrier, and needs it back while all others wait.
            Thread.sleep(1);
            counter = read + 1;
            return counter;
        }
    }

    @Test
    @Timeout(900)
    void tenThousandVirtualThreadsShareOneLockOnOneCarrier() throws Exception {
        String classPath = Jvm.JAR + File.pathSeparator + Jvm.locationOf(Program.class);
        try (Jvm jvm = new Jvm(Jvm.JAVA, List.of("-Djdk.virtualThreadScheduler.parallelism=1", "-Djdk.virtualThreadScheduler.maxPoolSize=1",
                "-cp", classPath, Program.class.getName(), url))) {
            assertEquals("10000", jvm.awaitLine("counter "));
            assertEquals("MAX_HOLD SocketException", jvm.awaitLine("reading "));
            assertEquals("false", jvm.awaitLine("entered "));
            assertEquals("CLOSED", jvm.awaitLine("lost "));
            jvm.awaitExit(0);
            assertTrue(testbed.isHeld("owned"));
        }
    }
}
