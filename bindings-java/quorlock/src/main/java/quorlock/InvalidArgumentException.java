package quorlock;

import org.jspecify.annotations.Nullable;

/**
 * An argument or option is invalid, and nothing was sent. The message names it.
 *
 * <p>A fenced transaction also throws this if its body has ended the transaction. Its statements may then have committed.
 */
public final class InvalidArgumentException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** The pending future that a body has returned, if that is the error. Each lease that the error ends waits for it. */
    transient @Nullable Object pendingFuture;

    /** Creates an exception without details, as for a mock in a test. */
    public InvalidArgumentException(String message) {
        this(new Details(message));
    }

    InvalidArgumentException(Details details) {
        super(details);
    }
}
