package quorlock;

/**
 * Work that runs under a lock and returns nothing.
 *
 * @param <A> what the work receives: a {@link Lease}, or the {@link JobRun} of a scheduled job
 * @param <E> the checked exception that it may throw, which reaches the caller unchanged
 */
@FunctionalInterface
public interface Task<A, E extends Exception> {
    /** Does the work. */
    void run(A argument) throws E;
}
