package quorlock;

/** A bug in quorlock. Please report it. */
public final class InternalException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public InternalException(String message) {
        super(new Details(message));
    }
}
