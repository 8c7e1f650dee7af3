package quorlock;

/**
 * A caller of {@link Lock#getOrRun} has waited for the {@code make} of another caller of this client, which failed. The cause is what that
 * function threw. This caller's own {@code make} has not run.
 */
public final class SharedFailureException extends ConflictException {
    private static final long serialVersionUID = 1;

    /** Creates an exception without details, as for a mock in a test. */
    public SharedFailureException(String message) {
        this(new Details(message));
    }

    SharedFailureException(Details details) {
        super(details);
    }
}
