package quorlock;

import java.lang.ref.PhantomReference;
import java.lang.ref.ReferenceQueue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * Owns an object of the native library, and frees it when this is garbage-collected.
 *
 * <p>The thread of a {@code Cleaner} would keep this class loader alive as long as a static field has a handle, even of a closed client.
 * Ours runs only beside the {@link Dispatcher}.
 */
final class Handle {
    private static final ReferenceQueue<Handle> COLLECTED = new ReferenceQueue<>();
    private static final Set<Cleanup> PENDING = ConcurrentHashMap.newKeySet();
    private static @Nullable Thread cleaner;

    final long id;
    private final Cleanup cleanup;

    @SuppressWarnings({"unused", "UnusedVariable"}) // It only has to stay reachable.
    private final @Nullable Object dependency;

    private static final class Cleanup extends PhantomReference<Handle> {
        private final long id;
        private final Runnable beforeFree;
        private volatile boolean isDiscarded = true;

        Cleanup(Handle handle, Runnable beforeFree) {
            super(handle, COLLECTED);
            this.id = handle.id;
            this.beforeFree = beforeFree;
        }

        void run() {
            if (PENDING.remove(this)) {
                try {
                    beforeFree.run();
                } finally {
                    if (isDiscarded) {
                        Native.discard(id);
                    } else {
                        Native.callDespiteFullHeap("free", id);
                    }
                }
            }
        }
    }

    Handle(long id, @Nullable Object dependency) {
        this(id, dependency, () -> {});
    }

    /** Keeps {@code dependency} alive as long as this handle. {@code beforeFree} must not refer to the handle. */
    Handle(long id, @Nullable Object dependency, Runnable beforeFree) {
        this.id = id;
        this.dependency = dependency;
        this.cleanup = new Cleanup(this, beforeFree);
        PENDING.add(cleanup);
        // A program that has no client can still create fence gates.
        if (COLLECTED.poll() instanceof Cleanup due) {
            due.run();
        }
        cleanup.isDiscarded = false;
    }

    /** Like {@link Native#discard}. The mark needs no memory, so it also counts if the garbage collector frees the object first. */
    void discard() {
        cleanup.isDiscarded = true;
        cleanup.run();
    }

    void free() {
        cleanup.run();
    }

    static synchronized void startCleaner() {
        if (cleaner == null) {
            Thread thread = Threads.create("quorlock-cleaner", Handle::freeCollected);
            thread.start();
            cleaner = thread;
        }
    }

    static synchronized void stopCleaner() {
        if (cleaner != null) {
            cleaner.interrupt();
            cleaner = null;
        }
    }

    private static void freeCollected() {
        while (true) {
            try {
                ((Cleanup) COLLECTED.remove()).run();
            } catch (OutOfMemoryError full) {
                // The native object was freed all the same.
            } catch (InterruptedException stopped) {
                return;
            }
        }
    }
}
