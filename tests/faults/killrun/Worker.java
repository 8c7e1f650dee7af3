import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Locale;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.QuorlockException;
import quorlock.UnavailableException;

/**
 * The kill run's worker in Java. It acquires the lock and updates the protected resource, repeatedly until SIGTERM.
 *
 * <p>Arguments: the lock's URLs separated by spaces, the resource's port, the lock's name, this worker's name, a seed, and the TTL and
 * server timeout in ms. README.md describes the events that it prints, and its random choices.
 */
final class Worker {
    private final Thread thread = Thread.currentThread();
    private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor(task -> {
        Thread daemon = new Thread(task);
        daemon.setDaemon(true);
        return daemon;
    });
    private final CompletableFuture<Integer> exitStatus = new CompletableFuture<>();
    private final String name;
    private long random;
    private volatile boolean stopping;
    /** Identifies the blocking acquire in progress, so that a late timer cannot interrupt anything else. It is null between acquires. */
    private Object currentWait;

    private Worker(String name, long seed) {
        this.name = name;
        this.random = seed;
    }

    public static void main(String[] args) {
        Worker worker = new Worker(args[3], Long.parseLong(args[4]));
        Runtime.getRuntime().addShutdownHook(new Thread(worker::shutDown));
        try (Client client = Client.builder(args[0].split(" ")).ttl(millis(args[5])).serverTimeout(millis(args[6])).build();
                Resource resource = new Resource(Integer.parseInt(args[1]))) {
            worker.run(client.lock(args[2]), resource);
        } catch (Throwable error) {
            error.printStackTrace();
            worker.exitStatus.complete(1);
        }
        worker.exitStatus.complete(0);
    }

    private static Duration millis(String number) {
        return Duration.ofMillis(Long.parseLong(number));
    }

    /** Waits for the main thread to finish, and exits with its status instead of the JVM's 143 for SIGTERM. */
    private void shutDown() {
        synchronized (this) {
            stopping = true;
            interrupt(currentWait);
        }
        Runtime.getRuntime().halt(exitStatus.join());
    }

    private void run(Lock lock, Resource resource) throws IOException, InterruptedException {
        int sections = 0;
        while (!stopping) {
            Optional<Lease> lease = acquire(lock);
            if (lease.isPresent()) {
                report("granted", lease.get().fence());
                work(lease.get(), resource, name + "." + ++sections);
                release(lease.get());
            }
        }
    }

    private Optional<Lease> acquire(Lock lock) {
        int plan = pick(10);
        report("wait", "");
        try {
            return Optional.of(switch (plan) {
                case 0 -> acquireAsync(lock, 1 + pick(300));
                case 1 -> acquireBlocking(lock, 1 + pick(300));
                case 2 -> acquireBlocking(lock.waitTime(Duration.ofMillis(1 + pick(200))), 0);
                case 3, 4, 5 -> acquireBlocking(lock.waitTime(Duration.ofSeconds(5)), 0);
                default -> acquireBlocking(lock, 0);
            });
        } catch (CancelledException | CancellationException cancelled) {
            report("ended", "cancelled");
        } catch (LockBusyException busy) {
            report("ended", "busy");
        } catch (UnavailableException unavailable) {
            report("ended", "unavailable");
        }
        return Optional.empty();
    }

    private static Lease acquireAsync(Lock lock, int cancelAfterMs) {
        try {
            return lock.acquireAsync().orTimeout(cancelAfterMs, TimeUnit.MILLISECONDS).join();
        } catch (CompletionException failed) {
            if (failed.getCause() instanceof TimeoutException) {
                throw new CancellationException();
            }
            throw failed.getCause() instanceof QuorlockException error ? error : failed;
        }
    }

    /** The wait is interrupted at SIGTERM, and after {@code interruptAfterMs} unless that is 0. */
    private Lease acquireBlocking(Lock lock, int interruptAfterMs) {
        Object wait = new Object();
        synchronized (this) {
            currentWait = wait;
            if (stopping) {
                interrupt(wait);
            }
        }
        if (interruptAfterMs > 0) {
            timer.schedule(() -> interrupt(wait), interruptAfterMs, TimeUnit.MILLISECONDS);
        }
        try {
            return lock.acquire();
        } finally {
            synchronized (this) {
                currentWait = null;
                Thread.interrupted();
            }
        }
    }

    private synchronized void interrupt(Object wait) {
        if (wait != null && wait == currentWait) {
            thread.interrupt();
        }
    }

    private void work(Lease lease, Resource resource, String section) throws IOException, InterruptedException {
        long value = resource.act(section + " " + lease.fence());
        if (value >= 0) {
            Thread.sleep(5 + pick(46));
            value = resource.act(section + " " + lease.fence() + " " + (value + 1));
        }
        if (value < 0) {
            report("refused", lease.held() ? "held" : "lost");
        }
    }

    private static void release(Lease lease) {
        try {
            lease.release();
            report("released", "");
        } catch (LockLostException lost) {
            report("unreleased", "lost");
        } catch (UnavailableException unconfirmed) {
            report("unreleased", "unavailable");
        }
    }

    /** Returns the same pseudo-random numbers as the workers in other languages. */
    private int pick(int bound) {
        random = random * 48271 % 2147483647;
        return (int) (random % bound);
    }

    private static void report(String event, Object detail) {
        Instant now = Instant.now();
        System.out.println(String.format(Locale.ROOT, "%s %d.%06d %s", event, now.getEpochSecond(), now.getNano() / 1000, detail));
    }

    /** The protected resource: a Redis server with the function in store.lua. */
    private static final class Resource implements AutoCloseable {
        private final Socket socket;
        private final BufferedReader replies;

        Resource(int port) throws IOException {
            socket = new Socket("127.0.0.1", port);
            replies = new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8));
        }

        /** Returns the resource's value, or -1 if it rejects the fencing token. */
        long act(String arguments) throws IOException {
            socket.getOutputStream().write(("FCALL act 0 " + arguments + "\r\n").getBytes(StandardCharsets.UTF_8));
            String reply = replies.readLine();
            if (reply == null || !reply.startsWith(":")) {
                throw new IOException("unexpected reply from the resource: " + reply);
            }
            return Long.parseLong(reply.substring(1));
        }

        @Override
        public void close() throws IOException {
            socket.close();
        }
    }
}
