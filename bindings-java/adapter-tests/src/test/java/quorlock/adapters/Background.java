package quorlock.adapters;

import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;

/** Runs a function on a new thread, which is a virtual one on Java 21 and later. */
final class Background<T> extends FutureTask<T> {
    private static final ThreadFactory THREADS = threadFactory();

    private final Thread thread = THREADS.newThread(this);

    interface Action {
        void run() throws Exception;
    }

    private Background(Callable<T> function) {
        super(function);
    }

    static <T> Background<T> call(Callable<T> function) {
        Background<T> background = new Background<>(function);
        background.thread.start();
        return background;
    }

    static Background<Void> run(Action action) {
        return call(() -> {
            action.run();
            return null;
        });
    }

    void interrupt() {
        thread.interrupt();
    }

    private static ThreadFactory threadFactory() {
        if (Runtime.version().feature() < 21) {
            return Executors.defaultThreadFactory();
        }
        try {
            Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
            return (ThreadFactory) Class.forName("java.lang.Thread$Builder").getMethod("factory").invoke(builder);
        } catch (ReflectiveOperationException error) {
            throw new LinkageError("cannot create virtual threads", error);
        }
    }
}
