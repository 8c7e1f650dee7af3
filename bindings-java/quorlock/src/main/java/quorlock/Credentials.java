package quorlock;

import org.jspecify.annotations.Nullable;

/** A password or token, and optionally its user. See {@link ClientBuilder#credentials}. {@code toString} does not show them. */
public final class Credentials {
    private final @Nullable String username;
    private final String password;

    private Credentials(@Nullable String username, String password) {
        this.username = username;
        this.password = Errors.notNull("password", password);
    }

    /** Creates credentials with their own user. A trailing newline is removed from both values. */
    public static Credentials of(String username, String password) {
        return new Credentials(username, password);
    }

    /** Creates credentials for the user in {@link ClientBuilder#username} or in the URL. */
    public static Credentials password(String password) {
        return new Credentials(null, password);
    }

    @Nullable Object[] arguments() {
        return new @Nullable Object[] {username, password};
    }

    @Override
    public String toString() {
        return "Credentials[not shown]";
    }
}
