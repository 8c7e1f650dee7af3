package quorlock;

import java.time.Duration;
import java.util.Optional;

/**
 * The last success and the last attempt of a {@link ScheduledJob}.
 *
 * @param lastSuccess the latest run that has succeeded
 * @param lastAttempt the latest run, whatever its outcome
 * @param successAge the time since the last success ended, by the server's clock
 */
public record JobRecord(Optional<RunRecord> lastSuccess, Optional<RunRecord> lastAttempt, Optional<Duration> successAge) {
    static JobRecord read(Fields result) {
        Fields fields = result.fields();
        return new JobRecord(fields.optional(RunRecord::read), fields.optional(RunRecord::read), fields.optional(Fields::duration));
    }
}
