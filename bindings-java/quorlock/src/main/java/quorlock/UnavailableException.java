package quorlock;

/** The server, or a majority of the quorum, did not respond in time or could not serve the request. Retry with backoff. */
public final class UnavailableException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public UnavailableException(String message) {
        this(new Details(message));
    }

    UnavailableException(Details details) {
        super(details);
    }
}
