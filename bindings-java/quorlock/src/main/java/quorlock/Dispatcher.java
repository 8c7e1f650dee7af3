package quorlock;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The thread that fetches the native library's events and passes them on. It runs none of the program's code.
 *
 * <p>It runs only while a client, lease or call is open, so that a server can unload an application that has closed its clients.
 */
final class Dispatcher {
    private static final Map<Long, Consumer<@Nullable Object>> RECEIVERS = new ConcurrentHashMap<>();
    private static final AtomicInteger USERS = new AtomicInteger();
    private static volatile boolean running;
    private static volatile boolean exiting;

    /** The number of the first event that has not been handled. */
    private static long nextEvent;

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
        Long key = call;
        Consumer<@Nullable Object> receiver = RECEIVERS.get(key);
        if (receiver != null) {
            receiver.accept(result);
            RECEIVERS.remove(key);
            removeUser();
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
            Handle.startCleaner();
            ExitHook.install(Dispatcher::beginExit);
        }
    }

    private static synchronized boolean stopIfUnused() {
        if (USERS.get() == 0) {
            running = false;
            Handle.stopCleaner();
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
            } catch (OutOfMemoryError full) {
                // Callers wait for these events, so the next pass reads them again.
                Threads.pause();
            }
        }
    }

    private static void dispatchEvents() {
        boolean polls = exiting;
        Fields events = Native.call("events.read", nextEvent, !polls).fields();
        if (polls && !events.hasNext()) {
            Threads.pause();
        }
        for (; events.hasNext(); nextEvent++) {
            try {
                dispatch(new Fields(Wire.decode(events.bytes()), null));
            } catch (RuntimeException bug) {
                Log.write(System.Logger.Level.ERROR, "cannot dispatch an event; please report this bug: " + bug);
            }
        }
    }

    private static void dispatch(Fields event) {
        switch (event.string()) {
            case "result" -> deliver(event.number(), event.next());
            case "log" -> Log.write(event.constant(System.Logger.Level.class), event.string());
            case "credentials" -> CredentialsRequests.answer(event.number(), event.id());
            default -> {} // A wake-up.
        }
    }
}
