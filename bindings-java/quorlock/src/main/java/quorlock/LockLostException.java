package quorlock;

/** The lease expired or was taken away. Stop the protected work. */
public final class LockLostException extends QuorlockException {
    private static final long serialVersionUID = 1;

    private final LostReason reason;

    LockLostException(Details details, LostReason reason) {
        super(details);
        this.reason = reason;
    }

    /** Returns why the lease was lost. */
    public LostReason reason() {
        return reason;
    }
}
