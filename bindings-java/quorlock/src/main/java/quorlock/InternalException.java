package quorlock;

/** A bug in quorlock. Please report it. */
public final class InternalException extends QuorlockException {
    private static final long serialVersionUID = 1;

    InternalException(String message) {
        super(new Details(message));
    }
}
