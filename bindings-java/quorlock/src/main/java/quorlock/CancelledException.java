package quorlock;

/** The thread was interrupted, which cancelled its call. Nothing stays locked, and the thread's interrupt status stays set. */
public final class CancelledException extends QuorlockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public CancelledException(String message) {
        this(new Details(message));
    }

    CancelledException(Details details) {
        super(details);
    }

    static CancelledException interrupted() {
        return new CancelledException("the call was cancelled because its thread was interrupted");
    }
}
