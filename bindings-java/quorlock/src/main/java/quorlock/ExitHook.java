package quorlock;

import java.lang.ref.WeakReference;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * Reports at shutdown whose work is over: that of the threads that have ended, and of the one that exits.
 *
 * <p>The core releases their leases as the last step of the process, after all shutdown hooks. Other leases expire.
 */
final class ExitHook extends Thread {
    /** The threads that have acquired the open leases, by the leases' handles. */
    private static final Map<Long, Owner> OWNERS = new ConcurrentHashMap<>();

    private static @Nullable ExitHook installed;

    private final Runnable onExit;
    private volatile long exitingThread;

    /** A thread is referenced weakly, because its thread-local variables may refer to the lease. */
    private record Owner(long id, WeakReference<Thread> thread) {
        boolean hasEnded() {
            Thread owner = thread.get();
            return owner == null || !owner.isAlive();
        }
    }

    private ExitHook(Runnable onExit) {
        super(null, null, "quorlock-exit", 0, false);
        this.onExit = onExit;
    }

    static void addLease(long lease, Thread owner) {
        OWNERS.put(lease, new Owner(owner.threadId(), new WeakReference<>(owner)));
    }

    static void removeLease(long lease) {
        OWNERS.remove(lease);
    }

    /** {@code onExit} runs when the shutdown begins, or now if it has begun. */
    static synchronized void install(Runnable onExit) {
        installed = new ExitHook(onExit);
        try {
            Runtime.getRuntime().addShutdownHook(installed);
        } catch (IllegalStateException shutdownInProgress) {
            onExit.run();
        }
    }

    static synchronized void uninstall() {
        try {
            if (installed != null) {
                Runtime.getRuntime().removeShutdownHook(installed);
            }
        } catch (IllegalStateException shutdownInProgress) {
            // The hook is running already.
        }
        installed = null;
    }

    /** Returns whether the JVM's shutdown has begun, even if our own hook has not run yet. */
    static boolean isExiting() {
        try {
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException shutdownInProgress) {
            return true;
        }
    }

    /** A thread that calls {@code System.exit} starts the hooks, and never returns to its work. */
    @Override
    @SuppressWarnings("UnsynchronizedOverridesSynchronized")
    public void start() {
        exitingThread = Thread.currentThread().threadId();
        super.start();
    }

    @Override
    public void run() {
        Set<Long> ended = new HashSet<>(Set.of(exitingThread));
        OWNERS.values().stream().filter(Owner::hasEnded).forEach(owner -> ended.add(owner.id()));
        Native.call("exit", ended);
        onExit.run();
    }
}
