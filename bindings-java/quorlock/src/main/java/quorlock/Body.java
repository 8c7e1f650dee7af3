package quorlock;

import org.jspecify.annotations.Nullable;

/**
 * Work that runs under a lock and returns a value.
 *
 * @param <A> what the work receives: a {@link Lease}, or the {@link JobRun} of a scheduled job
 * @param <T> what it returns
 * @param <E> the checked exception that it may throw, which reaches the caller unchanged
 */
@FunctionalInterface
public interface Body<A, T extends @Nullable Object, E extends Exception> {
    /** Does the work. */
    T call(A argument) throws E;
}
