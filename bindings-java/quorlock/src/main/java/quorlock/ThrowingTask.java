package quorlock;

/**
 * Like {@link ThrowingBody}, for work that returns nothing.
 *
 * @param <A> what the work receives
 * @param <E> what it may throw, which reaches the caller unchanged
 */
@FunctionalInterface
@SuppressWarnings("FunctionalInterfaceMethodChanged") // Only a subtype makes the overloads unambiguous for a lambda.
public interface ThrowingTask<A, E extends Throwable> extends Task<A, RuntimeException> {
    /** Does the work. */
    void runOrThrow(A argument) throws E;

    /** Throws an {@code E} without declaring it. The methods that accept this type declare it again. */
    @Override
    @SuppressWarnings("unchecked")
    default void run(A argument) {
        ((ThrowingTask<A, RuntimeException>) this).runOrThrow(argument);
    }
}
