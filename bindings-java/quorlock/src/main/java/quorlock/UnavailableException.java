package quorlock;

/** The server, or a majority of the quorum, did not respond in time or could not serve the request. Retry with backoff. */
public final class UnavailableException extends QuorlockException {
    private static final long serialVersionUID = 1;

    UnavailableException(Details details) {
        super(details);
    }
}
