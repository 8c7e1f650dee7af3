package quorlock;

import java.time.Instant;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * The holder of a lock, or a waiter. The fields other than {@code label} are empty if it is another library, or is not registered.
 *
 * @param host the host name of its machine or container
 * @param pid its process ID
 * @param language its language, such as {@code java} or {@code python}
 * @param version its quorlock version
 * @param since when its client was first used, by its own clock
 * @param label the lock's label
 */
public record Holder(
        Optional<String> host,
        OptionalLong pid,
        Optional<String> language,
        Optional<String> version,
        Optional<Instant> since,
        Optional<String> label) {
    static Holder read(Fields result) {
        Fields fields = result.fields();
        return new Holder(fields.optional(Fields::string), fields.optionalNumber(), fields.optional(Fields::string),
                fields.optional(Fields::string), fields.optional(Fields::instant), fields.optional(Fields::string));
    }
}
