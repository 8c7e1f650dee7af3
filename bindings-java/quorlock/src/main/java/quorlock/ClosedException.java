package quorlock;

/** The client is closed, or the lease was released. */
public final class ClosedException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public ClosedException(String message) {
        this(new Details(message));
    }

    ClosedException(Details details) {
        super(details);
    }
}
