package quorlock;

import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Writes the core's events to the {@code System.Logger} named {@code quorlock}, on a thread of its own because a handler may block. */
final class Log {
    private static final System.Logger LOGGER = System.getLogger("quorlock");
    private static final AtomicLong DROPPED = new AtomicLong();
    private static final Executor WRITER = new ThreadPoolExecutor(
            0, 1, 10, TimeUnit.SECONDS, new ArrayBlockingQueue<>(1024),
            task -> Threads.create("quorlock-log", task),
            (task, executor) -> DROPPED.incrementAndGet());

    private Log() {}

    /** Starts the core's events. Debug events are costly, so they are sent only if the logger wants them now. */
    static void subscribe() {
        Native.call("events.forwardLogs", LOGGER.isLoggable(System.Logger.Level.DEBUG));
    }

    static boolean wantsInfo() {
        return LOGGER.isLoggable(System.Logger.Level.INFO);
    }

    /** Logs a warning of the Java half, which may contain a lock's name. */
    static void warn(String message) {
        write(System.Logger.Level.WARNING, Native.call("events.oneLine", message).string());
    }

    static void write(System.Logger.Level level, String message) {
        try {
            WRITER.execute(() -> log(level, message));
        } catch (OutOfMemoryError noThread) {
            DROPPED.incrementAndGet();
        }
    }

    /** During the JVM's shutdown, waits up to 1 s for the queued events. The writer is a daemon, so the exit would drop them. */
    static void flushIfExiting() {
        if (ExitHook.isExiting()) {
            CountDownLatch written = new CountDownLatch(1);
            try {
                WRITER.execute(written::countDown);
                var _ = written.await(1, TimeUnit.SECONDS);
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private static void log(System.Logger.Level level, String message) {
        publish(level, message);
        long dropped = DROPPED.getAndSet(0);
        if (dropped > 0) {
            publish(System.Logger.Level.WARNING, "log events were dropped because the handler is too slow count=" + dropped);
        }
    }

    /** The check comes second, so that an event which races with the start of the shutdown is repeated and not lost. */
    private static void publish(System.Logger.Level level, String message) {
        LOGGER.log(level, message);
        if (ShutdownLog.isNeeded()) {
            ShutdownLog.write(level, message);
        }
    }
}
