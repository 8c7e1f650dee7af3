package quorlock;

/** The caller would wait for a lock that it holds itself. To nest, use {@link Lock#within} or {@link Lock#reentrant}. */
public final class DeadlockException extends LockBusyException {
    private static final long serialVersionUID = 1;

    DeadlockException(Details details) {
        super(details);
    }
}
