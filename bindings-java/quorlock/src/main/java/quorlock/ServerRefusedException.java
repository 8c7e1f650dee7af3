package quorlock;

/** The server rejected the request permanently, because of permissions, the password or a key's type. Fix the configuration. */
public final class ServerRefusedException extends QuorlockException {
    private static final long serialVersionUID = 1;

    ServerRefusedException(Details details) {
        super(details);
    }
}
