package quorlock;

/** The caller would wait for a lock that it holds itself. To nest, use {@link Lock#within} or {@link Lock#reentrant}. */
public final class DeadlockException extends LockBusyException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public DeadlockException(String message) {
        this(new Details(message));
    }

    DeadlockException(Details details) {
        super(details);
    }
}
