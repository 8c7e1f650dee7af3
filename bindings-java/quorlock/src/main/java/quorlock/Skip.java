package quorlock;

import java.time.Instant;

/**
 * A call of a {@link ScheduledJob} that did not run its tick.
 *
 * @param tick the call's tick
 * @param reason why it did not run
 * @param message a sentence that explains it, for a log
 * @param record the job's record at that time
 */
public record Skip(Instant tick, Reason reason, String message, JobRecord record) implements ScheduledJob.Begun {
    /** Why a tick was skipped. */
    public enum Reason {
        /** This tick or a later one has succeeded. */
        DONE,
        /** Another tick was running, and the job has {@link ScheduledJob.Overlap#SKIP}. */
        OVERLAP,
        /** The job's lock was still held when the wait expired. */
        BUSY,
        /** This tick has failed, and may not be retried yet. */
        RETRY_AFTER,
        /** This tick has used up its attempts. */
        MAX_ATTEMPTS
    }

    static Skip read(Fields fields) {
        return new Skip(fields.instant(), fields.constant(Reason.class), fields.string(), JobRecord.read(fields));
    }
}
