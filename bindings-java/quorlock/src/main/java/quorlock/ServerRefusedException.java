package quorlock;

/** The server rejected the request permanently, because of permissions, the password or a key's type. Fix the configuration. */
public final class ServerRefusedException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public ServerRefusedException(String message) {
        this(new Details(message));
    }

    ServerRefusedException(Details details) {
        super(details);
    }
}
