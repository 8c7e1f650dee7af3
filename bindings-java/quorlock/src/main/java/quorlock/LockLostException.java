package quorlock;

/** The lease expired or was taken away. Stop the protected work. */
public final class LockLostException extends QuorlockException {
    private static final long serialVersionUID = 1;

    private final LostReason reason;

    /** Creates an exception without further details, as for a mock in a test. */
    public LockLostException(String message, LostReason reason) {
        this(new Details(message), Errors.notNull("reason", reason));
    }

    LockLostException(Details details, LostReason reason) {
        super(details);
        this.reason = reason;
    }

    /** Returns why the lease was lost. */
    public LostReason reason() {
        return reason;
    }
}
