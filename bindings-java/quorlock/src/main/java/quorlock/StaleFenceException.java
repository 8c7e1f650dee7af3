package quorlock;

/** The protected resource has seen a larger fencing token. Stop, because a newer holder exists. */
public final class StaleFenceException extends QuorlockException {
    private static final long serialVersionUID = 1;

    private final long currentFence;

    StaleFenceException(Details details, long currentFence) {
        super(details);
        this.currentFence = currentFence;
    }

    /** Returns the largest fencing token that the resource has seen. */
    public long currentFence() {
        return currentFence;
    }
}
