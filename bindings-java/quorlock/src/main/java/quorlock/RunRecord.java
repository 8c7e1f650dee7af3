package quorlock;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * One run of a {@link ScheduledJob}.
 *
 * @param tick the scheduled time that the run was for
 * @param attempt which attempt at this tick it was, from 1
 * @param host the host name of its machine or container
 * @param fence its fencing token
 * @param started when it started, by the server's clock
 * @param duration how long it took, unless it is running or was lost
 * @param outcome how it ended
 * @param exitStatus the exit status or error code of a failed run, if it reported one
 * @param errorType the name of a failed run's exception, if it reported one
 */
public record RunRecord(
        Instant tick,
        int attempt,
        String host,
        long fence,
        Instant started,
        Optional<Duration> duration,
        Outcome outcome,
        OptionalLong exitStatus,
        Optional<String> errorType) {
    /** How a run has ended. */
    public enum Outcome {
        /** It still holds the job's lock. After a crash, that lasts until the TTL expires. */
        RUNNING,
        /** It has completed. */
        SUCCEEDED,
        /** It has reported a failure. */
        FAILED,
        /** Its lease ended before it reported an outcome. */
        LOST
    }

    static RunRecord read(Fields result) {
        Fields fields = result.fields();
        return new RunRecord(fields.instant(), fields.integer(), fields.string(), fields.number(), fields.instant(),
                fields.optional(Fields::duration), fields.constant(Outcome.class), fields.optionalNumber(), fields.optional(Fields::string));
    }
}
