package quorlock;

import java.util.Optional;

/**
 * Reads a value from the program's own store, for {@link Lock#getOrRun}.
 *
 * @param <T> the value
 * @param <E> the checked exception that it may throw, which reaches the caller unchanged
 */
@FunctionalInterface
public interface Lookup<T, E extends Exception> {
    /** Returns the value, or an empty result if it is missing or outdated. */
    Optional<T> find() throws E;
}
