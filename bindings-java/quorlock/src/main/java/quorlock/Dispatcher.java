package quorlock;

import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The thread that fetches the native library's events and passes them on. It runs none of the program's code.
 *
 * <p>It runs only while a client, lease or call is open, so that a server can unload an application that has closed its clients. Every
 * caller depends on it, so it outlasts a full heap and a lack of threads.
 */
final class Dispatcher {
    private static final long RETRY_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

    private static final Map<Long, Consumer<@Nullable Object>> RECEIVERS = new ConcurrentHashMap<>();
    private static final AtomicInteger USERS = new AtomicInteger();
    private static volatile boolean running;

    /** The callbacks for which no thread could be created. Only the dispatcher's thread uses this and the following fields. */
    private static final Queue<Runnable> POSTPONED = new LinkedBlockingQueue<>();

    private static long lastRetry;

    /** The number of the first event that has not been handled. */
    private static long nextEvent;

    private Dispatcher() {}

    /** Keeps the thread running until the returned action is run. Running that again has no effect. */
    static Runnable retain() {
        AtomicBoolean retained = new AtomicBoolean(true);
        Runnable release = () -> {
            if (retained.getAndSet(false)) {
                removeUser();
            }
        };
        addUser();
        return release;
    }

    /** Registers the receiver of a call's result. It must not block. If it runs out of memory, it gets the result again. */
    static void expect(Long call, Consumer<@Nullable Object> receiver) {
        addUser();
        RECEIVERS.put(call, receiver);
    }

    static void forget(Long call) {
        if (RECEIVERS.remove(call) != null) {
            removeUser();
        }
    }

    /** Runs the program's code on a pooled thread, as soon as there is one. Call this only on the dispatcher's thread. */
    static void runCallback(Runnable callback) {
        if (!POSTPONED.isEmpty() || !tryToRun(callback)) {
            POSTPONED.add(callback);
        }
    }

    private static boolean tryToRun(Runnable callback) {
        try {
            Threads.CALLBACKS.execute(callback);
            return true;
        } catch (OutOfMemoryError noThread) {
            lastRetry = System.nanoTime();
            return false;
        }
    }

    private static void addUser() {
        if (USERS.getAndIncrement() == 0 || !running) {
            start();
        }
    }

    private static void removeUser() {
        if (USERS.decrementAndGet() == 0) {
            Native.callDespiteFullHeap("events.wake", 0);
        }
    }

    private static synchronized void start() {
        if (!running) {
            Handle.startCleaner();
            Threads.create("quorlock-dispatcher", Dispatcher::run).start();
            running = true;
            ExitHook.install(() -> Native.call("events.wake"));
        }
    }

    private static synchronized boolean stopIfUnused() {
        if (USERS.get() == 0) {
            Handle.stopCleaner();
            ExitHook.uninstall();
            running = false;
        }
        return !running;
    }

    private static void run() {
        while (true) {
            try {
                if (USERS.get() == 0 && POSTPONED.isEmpty() && stopIfUnused()) {
                    return;
                }
                retryCallbacks();
                dispatchEvents();
            } catch (RuntimeException | Error outOfMemory) {
                // Callers wait for these events, so the next pass reads them again.
                Threads.pause();
            }
        }
    }

    private static void retryCallbacks() {
        if (!POSTPONED.isEmpty() && System.nanoTime() - lastRetry > RETRY_INTERVAL_NANOS) {
            for (Runnable next = POSTPONED.peek(); next != null && tryToRun(next); next = POSTPONED.peek()) {
                POSTPONED.remove();
            }
        }
    }

    private static void dispatchEvents() {
        // The JVM delays its exit by 0.3 s for a thread in native code. Other shutdown hooks may still use locks, so we poll then.
        boolean polls = ExitHook.isExiting() || !POSTPONED.isEmpty() || USERS.get() == 0;
        Fields events = Native.call("events.read", nextEvent, !polls).fields();
        if (polls && !events.hasNext()) {
            Threads.pause();
        }
        for (; events.hasNext(); nextEvent++) {
            try {
                dispatch(events.fields());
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

    private static void deliver(Long call, @Nullable Object result) {
        Consumer<@Nullable Object> receiver = RECEIVERS.get(call);
        if (receiver != null) {
            receiver.accept(result);
            forget(call);
        }
    }
}
