package quorlock;

import java.time.Duration;
import java.util.Optional;

/**
 * One server's result in {@link Client#ping()}.
 *
 * @param address {@code host:port}, or the path of a Unix socket
 * @param roundTrip the round-trip time, if the server has answered
 * @param cause why the ping failed
 * @param role {@code primary}, {@code replica} or {@code loading}, if the server reports its role
 * @param guarded the time left in the server's restart guard
 */
public record ServerStatus(
        String address, Optional<Duration> roundTrip, Optional<String> cause, Optional<String> role, Optional<Duration> guarded) {
    /** Returns whether the server has answered. */
    public boolean up() {
        return roundTrip.isPresent();
    }

    static ServerStatus read(Fields result) {
        Fields fields = result.fields();
        return new ServerStatus(fields.string(), fields.optional(Fields::duration), fields.optional(Fields::string),
                fields.optional(Fields::string), fields.optional(Fields::duration));
    }
}
