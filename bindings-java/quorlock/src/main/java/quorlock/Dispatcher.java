package quorlock;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The thread that fetches the native library's events and passes them on. It runs none of the program's code.
 *
 * <p>It runs only while a client, lease or call is open, so that a server can unload an application that has closed its clients.
 */
final class Dispatcher {
    private static final long POLL_INTERVAL_AT_EXIT = TimeUnit.MILLISECONDS.toNanos(1);

    private static final Map<Long, Consumer<@Nullable Object>> RECEIVERS = new ConcurrentHashMap<>();
    private static final AtomicInteger USERS = new AtomicInteger();
    private static volatile boolean running;
    private static volatile boolean exiting;

    private Dispatcher() {}

    /** Keeps the thread running until the returned action is run. Running that again has no effect. */
    static Runnable retain() {
        addUser();
        AtomicBoolean retained = new AtomicBoolean(true);
        return () -> {
            if (retained.getAndSet(false)) {
                removeUser();
            }
        };
    }

    /** Registers the receiver of a call's result. It must not block. */
    static void expect(long call, Consumer<@Nullable Object> receiver) {
        addUser();
        RECEIVERS.put(call, receiver);
    }

    static void deliver(long call, @Nullable Object result) {
        Consumer<@Nullable Object> receiver = RECEIVERS.remove(call);
        if (receiver != null) {
            removeUser();
            receiver.accept(result);
        }
    }

    private static void addUser() {
        if (USERS.getAndIncrement() == 0 || !running) {
            start();
        }
    }

    private static void removeUser() {
        if (USERS.decrementAndGet() == 0) {
            Native.call("events.wake");
        }
    }

    private static synchronized void start() {
        if (!running) {
            Threads.create("quorlock-dispatcher", Dispatcher::run).start();
            running = true;
            ExitHook.install(Dispatcher::beginExit);
        }
    }

    private static synchronized boolean stopIfUnused() {
        if (USERS.get() == 0) {
            running = false;
            ExitHook.uninstall();
        }
        return !running;
    }

    /** The JVM delays its exit by 0.3 s for a thread in native code. Other shutdown hooks may still use locks, so we poll from now on. */
    private static void beginExit() {
        exiting = true;
        Native.call("events.wake");
    }

    private static void run() {
        while (USERS.get() > 0 || !stopIfUnused()) {
            try {
                dispatchEvents();
            } catch (RuntimeException | Error error) {
                // Every caller depends on this thread, so it outlives an OutOfMemoryError.
                Log.write(System.Logger.Level.ERROR, "cannot dispatch an event: " + error);
            }
        }
    }

    private static void dispatchEvents() {
        boolean polls = exiting;
        Fields events = Native.call("events.take", !polls).fields();
        if (polls && !events.hasNext()) {
            Thread.interrupted();
            LockSupport.parkNanos(POLL_INTERVAL_AT_EXIT);
        }
        while (events.hasNext()) {
            Fields event = events.fields();
            switch (event.string()) {
                case "result" -> deliver(event.number(), event.next());
                case "log" -> Log.write(event.constant(System.Logger.Level.class), event.string());
                case "credentials" -> CredentialsRequests.answer(event.number(), event.number());
                default -> {} // A wake-up.
            }
        }
    }
}
