package quorlock;

/** The thread was interrupted, which cancelled its call. Nothing stays locked, and the thread's interrupt status stays set. */
public final class CancelledException extends QuorlockException {
    private static final long serialVersionUID = 1;

    CancelledException(Details details) {
        super(details);
    }

    static CancelledException interrupted() {
        return new CancelledException(new Details("the call was cancelled because its thread was interrupted"));
    }
}
