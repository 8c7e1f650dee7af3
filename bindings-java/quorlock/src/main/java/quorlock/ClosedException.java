package quorlock;

/** The client is closed, or the lease was released. */
public final class ClosedException extends QuorlockException {
    private static final long serialVersionUID = 1;

    ClosedException(Details details) {
        super(details);
    }
}
