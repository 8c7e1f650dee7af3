package quorlock;

/** The protected resource has seen a larger fencing token. Stop, because a newer holder exists. */
public final class StaleFenceException extends QuorlockException {
    private static final long serialVersionUID = 1;

    private final long currentFence;

    /** Creates an exception without further details, as for a mock in a test, or for your own check of a token. */
    public StaleFenceException(String message, long currentFence) {
        this(new Details(message), currentFence);
    }

    StaleFenceException(Details details, long currentFence) {
        super(details);
        this.currentFence = currentFence;
    }

    /** Returns the largest fencing token that the resource has seen. */
    public long currentFence() {
        return currentFence;
    }
}
