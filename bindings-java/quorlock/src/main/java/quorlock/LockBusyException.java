package quorlock;

/** Another client held the lock, or a rate limit had no tokens, until the wait expired. Try again later. */
public sealed class LockBusyException extends QuorlockException permits DeadlockException {
    private static final long serialVersionUID = 1;

    LockBusyException(Details details) {
        super(details);
    }
}
