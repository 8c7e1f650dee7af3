package quorlock.spring.boot;

import org.jspecify.annotations.Nullable;
import quorlock.InvalidArgumentException;
import quorlock.Lease;

/** Returns the lease of the {@link WithLock} method that this thread is running. */
public final class CurrentLease {
    private static final ThreadLocal<@Nullable Lease> CURRENT = new ThreadLocal<>();

    private CurrentLease() {}

    /** The result of {@link #bind}. */
    public interface Binding extends AutoCloseable {
        /** Restores the previous lease, and releases nothing. Call it on the thread that has called {@link #bind}. */
        @Override
        void close();
    }

    /**
     * Returns the innermost method's lease, for its fencing token or to check for a loss. Do not release it.
     *
     * @throws IllegalStateException if this thread is in no such method, or has called it on {@code this}
     */
    public static Lease get() {
        Lease lease = CURRENT.get();
        if (lease == null) {
            throw new IllegalStateException("the current thread is not in a @WithLock method; a call on `this` takes no lock;"
                    + " in a unit test, use CurrentLease.bind");
        }
        return lease;
    }

    /**
     * Makes {@link #get} return {@code lease} on this thread until the binding is closed, for a unit test without Spring. A method that
     * Spring intercepts meanwhile still acquires and claims its own lock.
     */
    public static Binding bind(Lease lease) {
        if (lease == null) {
            throw new InvalidArgumentException("lease = null: must not be null");
        }
        Lease previous = CURRENT.get();
        CURRENT.set(lease);
        return previous == null ? CURRENT::remove : () -> CURRENT.set(previous);
    }
}
