package quorlock;

/** An argument or option is invalid, and nothing was sent. The message names it. */
public final class InvalidArgumentException extends QuorlockException {
    private static final long serialVersionUID = 1;

    InvalidArgumentException(Details details) {
        super(details);
    }
}
