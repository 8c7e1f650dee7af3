package quorlock;

import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A job that every machine's scheduler fires, and that runs once per <i>tick</i>, its scheduled time. It is immutable, and threads can
 * share it.
 *
 * <p>A tick succeeds at most once, and runs never overlap. If a run fails or crashes, a machine that is waiting for the same tick takes
 * over. Call {@link #run} whenever your scheduler fires.
 */
@SuppressWarnings({"overloads", "FunctionalInterfaceClash"}) // Of two overloads, a lambda always selects the throwing one.
public final class ScheduledJob {
    private final Handle client;
    private final String name;
    private final @Nullable Object[] definition;
    private final @Nullable Handle within;
    private final @Nullable Instant time;
    private final boolean again;

    /** What a call does while another tick is running. */
    public enum Overlap {
        /** It skips its own tick. */
        SKIP,
        /** It waits for that run to end. */
        WAIT
    }

    /** What {@link #begin} returns: a {@link JobRun} that has started, or a {@link Skip}. */
    public sealed interface Begun permits JobRun, Skip {}

    ScheduledJob(Handle client, String name, @Nullable Object[] definition, @Nullable Handle within, @Nullable Instant time, boolean again) {
        this.client = client;
        this.name = name;
        this.definition = definition;
        this.within = within;
        this.time = time;
        this.again = again;
    }

    /**
     * Returns the job for a scheduled time that your scheduler has passed. If the job has a schedule, this time replaces the caller's
     * clock in selecting the tick. Otherwise it is the tick.
     */
    public ScheduledJob at(Instant time) {
        return new ScheduledJob(client, name, definition, within, Errors.notNull("time", time), again);
    }

    /**
     * Returns the job for a run by hand, which runs its tick even if that has succeeded. It never lowers the last successful tick. It
     * ignores {@code maxAttempts} and {@code retryAfter}, and waits for any running tick, so it is skipped only if its wait expires. Do
     * not call it from a scheduler, because every machine would run the tick.
     */
    public ScheduledJob again() {
        return new ScheduledJob(client, name, definition, within, time, true);
    }

    /** Makes the job part of the work that holds {@code lease}, so that a closing client admits it. See {@link Lock#within}. */
    public ScheduledJob within(@Nullable Lease lease) {
        return new ScheduledJob(client, name, definition, Lease.handleOf(lease), time, again);
    }

    /**
     * Runs {@code task} on this thread for the current tick, unless that is skipped, and records its outcome. A loss interrupts the
     * thread, as in {@link Lock#call}.
     *
     * @return why the tick was skipped, or an empty result if it has succeeded here
     * @throws E if {@code task} throws it. The record gets the name of its class.
     * @throws LockLostException if the lease ended before the success was recorded. The tick may run again.
     * @throws ServerRefusedException if the tick is over a minute ahead of the server's clock
     */
    public <E extends Exception> Optional<Skip> run(Task<JobRun, E> task) throws E {
        Body<JobRun, @Nullable Void, E> body = Scope.asBody(task);
        Begun begun = begin();
        if (begun instanceof JobRun run) {
            Scope.<@Nullable Void, E>run(run.lease(), lease -> body.call(run), (value, error) -> run.endCall(error)).get();
            return Optional.empty();
        }
        return Optional.of((Skip) begun);
    }

    /** Like {@link #run(Task)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> Optional<Skip> run(ThrowingTask<JobRun, E> task) throws E {
        return run((Task<JobRun, RuntimeException>) task);
    }

    /** The asynchronous form of {@link #run}. See {@link Lock#callAsync} for losses and cancellation. */
    public CompletableFuture<Optional<Skip>> runAsync(Function<JobRun, ? extends CompletionStage<?>> task) {
        return Errors.ifNotNull("task", task, () -> beginCall().startThen(begun -> begun instanceof JobRun run
                ? Scope.runAsync(run.lease(), lease -> task.apply(run).thenApply(done -> Optional.<Skip>empty()),
                        (value, error) -> run.endCall(error)).thenApply(Scope.Outcome::get)
                : CompletableFuture.completedFuture(Optional.of((Skip) begun))));
    }

    /** Starts the current tick or skips it, for work that does not fit into a function. End a run as {@link JobRun} describes. */
    public Begun begin() {
        return beginCall().await();
    }

    /** The asynchronous form of {@link #begin}. If it is cancelled after the start was recorded, that counts as a lost attempt. */
    public CompletableFuture<Begun> beginAsync() {
        return beginCall().start();
    }

    private Call<Begun> beginCall() {
        Function<Fields, Begun> convert = result -> {
            Fields fields = result.fields();
            return fields.bool() ? new JobRun(client, fields) : Skip.read(fields);
        };
        return new Call<>("scheduled.begin", convert, definition, within, time, again).discardBy(begun -> {
            if (begun instanceof JobRun run) {
                run.lease().discard();
            }
        });
    }

    /** Returns the job's last success and last attempt. */
    public JobRecord record() {
        return new Call<>("client.jobRecord", JobRecord::read, client, name).await();
    }

    /** The asynchronous form of {@link #record}. */
    public CompletableFuture<JobRecord> recordAsync() {
        return new Call<>("client.jobRecord", JobRecord::read, client, name).start();
    }

    /** Clears the job's record, so that any tick can run again. This acquires the job's lock, so it waits for a running job. */
    public void forget() {
        Call.withoutResult("scheduled.forget", definition, within).await();
    }

    /** The asynchronous form of {@link #forget}. */
    public CompletableFuture<@Nullable Void> forgetAsync() {
        return Call.withoutResult("scheduled.forget", definition, within).start();
    }

    /** Returns the job's name. */
    public String name() {
        return name;
    }
}
