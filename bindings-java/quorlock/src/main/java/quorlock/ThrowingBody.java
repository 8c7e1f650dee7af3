package quorlock;

import org.jspecify.annotations.Nullable;

/**
 * A {@link Body} that may throw any {@link Throwable}, as an aspect's {@code proceed} does. A lambda selects this form by itself.
 *
 * @param <A> what the work receives
 * @param <T> what it returns
 * @param <E> what it may throw, which reaches the caller unchanged
 */
@FunctionalInterface
@SuppressWarnings("FunctionalInterfaceMethodChanged") // Only a subtype makes the overloads unambiguous for a lambda.
public interface ThrowingBody<A, T extends @Nullable Object, E extends Throwable> extends Body<A, T, RuntimeException> {
    /** Does the work. */
    T callOrThrow(A argument) throws E;

    /** Throws an {@code E} without declaring it. The methods that accept this type declare it again. */
    @Override
    @SuppressWarnings("unchecked")
    default T call(A argument) {
        return ((ThrowingBody<A, T, RuntimeException>) this).callOrThrow(argument);
    }
}
