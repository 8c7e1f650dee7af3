package quorlock;

import java.time.Duration;
import java.util.Locale;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** Configures a {@link ScheduledJob}. It is immutable, so each method returns a changed copy. {@link #build} reports an invalid value. */
@SuppressWarnings({"overloads", "FunctionalInterfaceClash"}) // Of two overloads, a lambda always selects the throwing one.
public final class ScheduledJobBuilder extends LockOptions<ScheduledJobBuilder> {
    private final String name;
    private final Schedule schedule;
    private final Policy policy;

    private record Schedule(@Nullable Duration every, @Nullable String cron, @Nullable String tz) {}

    private record Policy(@Nullable String overlap, @Nullable Integer maxAttempts, @Nullable Duration retryAfter) {}

    ScheduledJobBuilder(Handle client, String name) {
        this(client, Values.DEFAULT, name, new Schedule(null, null, null), new Policy(null, null, null));
    }

    private ScheduledJobBuilder(Handle client, Values options, String name, Schedule schedule, Policy policy) {
        super(client, options);
        this.name = name;
        this.schedule = schedule;
        this.policy = policy;
    }

    @Override
    ScheduledJobBuilder with(Values options) {
        return new ScheduledJobBuilder(client, options, name, schedule, policy);
    }

    private ScheduledJobBuilder with(Schedule schedule, Policy policy) {
        return new ScheduledJobBuilder(client, options, name, schedule, policy);
    }

    /** Sets the ticks to the multiples of {@code period} since 1970, in UTC. */
    public ScheduledJobBuilder every(@Nullable Duration period) {
        return with(new Schedule(period, schedule.cron, schedule.tz), policy);
    }

    /** Sets the ticks to those of a cron expression: five fields, six with the second first, or a name such as {@code @daily}. */
    public ScheduledJobBuilder cron(@Nullable String expression) {
        return with(new Schedule(schedule.every, expression, schedule.tz), policy);
    }

    /**
     * Sets the time zone of the cron expression, by its IANA name. Pass that of your scheduler. It is required unless the expression names
     * a zone, or ticks at the same times in all of them, such as every minute.
     */
    public ScheduledJobBuilder tz(@Nullable String zone) {
        return with(new Schedule(schedule.every, schedule.cron, zone), policy);
    }

    /** Sets what a call does while another tick is running. Defaults to {@link ScheduledJob.Overlap#SKIP}. */
    public ScheduledJobBuilder overlap(ScheduledJob.@Nullable Overlap overlap) {
        String word = overlap == null ? null : overlap.name().toLowerCase(Locale.ROOT);
        return with(schedule, new Policy(word, policy.maxAttempts, policy.retryAfter));
    }

    /** Limits how many times one tick may start, on all machines together. Defaults to no limit. */
    public ScheduledJobBuilder maxAttempts(int maxAttempts) {
        return with(schedule, new Policy(policy.overlap, maxAttempts, policy.retryAfter));
    }

    /** Sets how long after a failure or crash the same tick may start again. It does not delay other ticks. Defaults to no delay. */
    public ScheduledJobBuilder retryAfter(@Nullable Duration retryAfter) {
        return with(schedule, new Policy(policy.overlap, policy.maxAttempts, retryAfter));
    }

    /**
     * Creates the job, without a network call.
     *
     * @throws InvalidArgumentException if the name or an option is invalid, both {@link #every} and {@link #cron} are set, or
     *     {@link #cron} lacks a time zone
     */
    public ScheduledJob build() {
        @Nullable Object[] arguments = {
            clientAndOptions(), name, schedule.every, schedule.cron, schedule.tz, policy.overlap, policy.maxAttempts, policy.retryAfter
        };
        Native.call("scheduled.validate", arguments);
        return new ScheduledJob(client, name, arguments, null, null, false);
    }

    /** Builds the job, and calls {@link ScheduledJob#run(Task)}. Without this, Kotlin's own {@code run} would run every call. */
    public <E extends Exception> Optional<Skip> run(Task<JobRun, E> task) throws E {
        return build().run(task);
    }

    /** Like {@link #run(Task)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> Optional<Skip> run(ThrowingTask<JobRun, E> task) throws E {
        return build().run(task);
    }
}
