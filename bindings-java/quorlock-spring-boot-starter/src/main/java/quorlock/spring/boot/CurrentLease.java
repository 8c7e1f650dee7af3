package quorlock.spring.boot;

import quorlock.Lease;

/** Returns the lease of the {@link WithLock} method that this thread is running. */
public final class CurrentLease {
    private CurrentLease() {}

    /**
     * Returns the innermost method's lease, for its fencing token or to check for a loss. Do not release it.
     *
     * @throws IllegalStateException if this thread is in no such method, or has called it on {@code this}
     */
    public static Lease get() {
        return LockedCall.innermost().lease;
    }
}
