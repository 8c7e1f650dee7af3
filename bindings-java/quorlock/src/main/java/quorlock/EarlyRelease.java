package quorlock;

import java.lang.reflect.Method;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/**
 * Warns when a lock is released inside a Spring transaction, because the next holder then reads the data from before the commit.
 *
 * <p>This is no error: the lock may protect something else, as those of Spring Integration's own components do.
 */
final class EarlyRelease {
    private static final @Nullable Spring SPRING = Spring.find();
    private static final AtomicBoolean WARNED = new AtomicBoolean();

    private EarlyRelease() {}

    /** The methods of Spring's TransactionSynchronizationManager. Synchronization ends before the callbacks that follow a commit. */
    private record Spring(Method isActive, Method isSynchronizing, Method isReadOnly) {
        static @Nullable Spring find() {
            try {
                Class<?> manager = Class.forName("org.springframework.transaction.support.TransactionSynchronizationManager");
                return new Spring(manager.getMethod("isActualTransactionActive"), manager.getMethod("isSynchronizationActive"),
                        manager.getMethod("isCurrentTransactionReadOnly"));
            } catch (ReflectiveOperationException | LinkageError absent) {
                return null;
            }
        }

        boolean hasUncommittedTransaction() {
            try {
                return (Boolean) isActive.invoke(null) && (Boolean) isSynchronizing.invoke(null) && !(Boolean) isReadOnly.invoke(null);
            } catch (ReflectiveOperationException inaccessible) {
                return false;
            }
        }
    }

    /** Call this on the thread that releases the lock. It warns once per process. */
    static void check(String name) {
        if (SPRING != null && !WARNED.get() && SPRING.hasUncommittedTransaction() && !WARNED.getAndSet(true)) {
            Log.warn("a lock is released before its Spring transaction commits, so the next holder can"
                    + " overwrite its updates: take the lock outside the transaction, or use @WithLock; this is logged once name=" + name);
        }
    }
}
