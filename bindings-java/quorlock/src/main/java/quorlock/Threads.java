package quorlock;

import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;

/** The library's Java threads. All are daemons, so they never keep the JVM alive. */
final class Threads {
    /** Runs the program's callbacks. It has no limit, so that callbacks that block cannot delay the report of a lost lease. */
    static final Executor CALLBACKS = Executors.newCachedThreadPool(task -> create("quorlock-callback", task));

    private Threads() {}

    /** The thread inherits no class loader or thread-local variable from the request that happens to start it. */
    static Thread create(String name, Runnable task) {
        Thread thread = new Thread(null, task, name, 0, false);
        thread.setDaemon(true);
        thread.setContextClassLoader(Threads.class.getClassLoader());
        return thread;
    }

    /** Sleeps for about a millisecond, without allocating. */
    static void pause() {
        LockSupport.parkNanos(1_000_000);
    }
}
