package quorlock;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A job that runs once across all workers, and stores its result. It is immutable, and threads can share it.
 *
 * <p>A caller waits up to {@link #waitTime} for a worker that is running the job, and takes over if that one fails.
 */
@SuppressWarnings({"overloads", "FunctionalInterfaceClash"}) // Of two overloads, a lambda always selects the throwing one.
public final class RunOnce extends LockOptions<RunOnce> {
    private final String name;
    private final Policy policy;
    private final @Nullable Handle within;

    private record Policy(Duration keep, @Nullable Duration retryAfter, @Nullable Duration atLeastFor, @Nullable Integer maxAttempts) {}

    /** What {@link #begin} returns: the job has either {@link Started} here, or has a {@link Result}. */
    public sealed interface Begun permits Started, Result {}

    /**
     * The caller must run the job. Call {@link #finish} on success, and close the lease in any case.
     *
     * @param lease the job's lease
     */
    public record Started(Lease lease) implements Begun {}

    /** The result of a job that has run. */
    public static final class Result implements Begun {
        private final boolean ran;
        private final byte @Nullable [] bytes;
        private final @Nullable String text;

        /** {@code value} is bytes, a string or null. */
        private Result(boolean ran, @Nullable Object value) {
            this.ran = ran;
            this.text = value instanceof String string ? string : null;
            this.bytes = text == null ? (byte[]) value : text.getBytes(StandardCharsets.UTF_8);
        }

        private static Result read(Fields result) {
            return new Result(false, result.fields().next());
        }

        /** Returns whether this call has run the job, rather than found its stored result. */
        public boolean ran() {
            return ran;
        }

        /** Returns what the job returned. The result is empty if that was nothing. */
        public Optional<byte[]> bytes() {
            return Optional.ofNullable(bytes).map(byte[]::clone);
        }

        /** Returns {@link #bytes} decoded as UTF-8. A JSON result from Python or Node.js arrives as its text. */
        public Optional<String> text() {
            return Optional.ofNullable(text).or(() -> Optional.ofNullable(bytes).map(utf8 -> new String(utf8, StandardCharsets.UTF_8)));
        }

        @Override
        public String toString() {
            return "Result[ran=" + ran + (bytes == null ? "" : ", " + bytes.length + " bytes") + "]";
        }
    }

    RunOnce(Handle client, String name, Duration keep) {
        this(client, Values.DEFAULT, name, new Policy(keep, null, null, null), null);
    }

    private RunOnce(Handle client, Values options, String name, Policy policy, @Nullable Handle within) {
        super(client, options);
        this.name = name;
        this.policy = policy;
        this.within = within;
    }

    @Override
    RunOnce with(Values options) {
        return new RunOnce(client, options, name, policy, within);
    }

    /** Sets how long nobody may run the job after a failure or crash. Defaults to no delay. */
    public RunOnce retryAfter(@Nullable Duration retryAfter) {
        return new RunOnce(client, options, name, new Policy(policy.keep, retryAfter, policy.atLeastFor, policy.maxAttempts), within);
    }

    /** Sets the minimum time for which a job that succeeds counts as running, for schedulers whose clocks differ. Defaults to none. */
    public RunOnce atLeastFor(@Nullable Duration atLeastFor) {
        return new RunOnce(client, options, name, new Policy(policy.keep, policy.retryAfter, atLeastFor, policy.maxAttempts), within);
    }

    /**
     * Limits how many times the job may start without completing. Further callers get {@link ServerRefusedException}. Defaults to no limit.
     */
    public RunOnce maxAttempts(int maxAttempts) {
        return new RunOnce(client, options, name, new Policy(policy.keep, policy.retryAfter, policy.atLeastFor, maxAttempts), within);
    }

    /** Makes the job part of the work that holds {@code lease}, so that a closing client admits it. See {@link Lock#within}. */
    public RunOnce within(@Nullable Lease lease) {
        return new RunOnce(client, options, name, policy, Lease.handleOf(lease));
    }

    /**
     * Runs {@code body} on this thread unless the job has already run, and returns the new or stored result.
     *
     * <p>The result is stored before the lock is released. One over 64 KiB reaches only this caller, and the job still counts as done. A
     * loss interrupts the thread, as in {@link Lock#call}.
     *
     * @throws LockBusyException if the wait expired while the job was running elsewhere, or within {@link #retryAfter}
     * @throws LockLostException if the lease ended before the result was stored. The job may run again.
     * @throws InvalidArgumentException if the job has already run, but its result could not be stored
     * @throws E if {@code body} throws it. The job then counts as failed.
     */
    public <E extends Exception> Result callBytes(Body<Lease, byte @Nullable [], E> body) throws E {
        return callOnce(body);
    }

    private <T extends @Nullable Object, E extends Exception> Result callOnce(Body<Lease, T, E> body) throws E {
        Errors.notNull("body", body);
        Begun begun = begin();
        if (begun instanceof Started started) {
            return new Result(true, Scope.run(started.lease, body, this.<T>ending(started.lease)).get());
        }
        return (Result) begun;
    }

    /** Like {@link #callBytes(Body)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> Result callBytes(ThrowingBody<Lease, byte @Nullable [], E> body) throws E {
        return callBytes((Body<Lease, byte @Nullable [], RuntimeException>) body);
    }

    /** Like {@link #callBytes}, for a job that returns a string, such as JSON. */
    public <E extends Exception> Result call(Body<Lease, @Nullable String, E> body) throws E {
        return callOnce(body);
    }

    /** Like {@link #call(Body)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> Result call(ThrowingBody<Lease, @Nullable String, E> body) throws E {
        return call((Body<Lease, @Nullable String, RuntimeException>) body);
    }

    /** Like {@link #callBytes}, for a job that returns nothing. */
    public <E extends Exception> Result run(Task<Lease, E> task) throws E {
        return callBytes(Scope.asBody(task));
    }

    /** Like {@link #run(Task)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> Result run(ThrowingTask<Lease, E> task) throws E {
        return run((Task<Lease, RuntimeException>) task);
    }

    /** The asynchronous form of {@link #call}. See {@link Lock#callAsync} for losses and cancellation. */
    public CompletableFuture<Result> callAsync(Function<Lease, ? extends CompletionStage<@Nullable String>> body) {
        return Errors.ifNotNull("body", body, () -> beginCall().startThen(begun -> begun instanceof Started started
                ? Scope.<@Nullable String>runAsync(started.lease, body, this.<@Nullable String>ending(started.lease))
                        .thenApply(ended -> new Result(true, ended.get()))
                : CompletableFuture.completedFuture((Result) begun)));
    }

    private <T extends @Nullable Object> Scope.Ending<T> ending(Lease lease) {
        return (result, error) -> error == null ? finishCall(lease, result) : lease.releaseCall();
    }

    /** Starts the job or returns its stored result, for work that does not fit into a function. It waits as {@link #callBytes} does. */
    public Begun begin() {
        return beginCall().await();
    }

    /** The asynchronous form of {@link #begin}. */
    public CompletableFuture<Begun> beginAsync() {
        return beginCall().start();
    }

    private Call<Begun> beginCall() {
        Function<Fields, Begun> convert = result -> {
            Fields fields = result.fields();
            return fields.bool() ? new Started(new Lease(client, fields)) : Result.read(fields);
        };
        return new Call<>("runOnce.begin", convert, arguments(), within, Log.wantsInfo()).discardBy(begun -> {
            if (begun instanceof Started started) {
                started.lease.discard();
            }
        });
    }

    /**
     * Stores the result of the job that has started under {@code lease}, and then releases the lease. This ignores interrupts.
     *
     * @throws LockLostException if the lease ended before the result was stored. The job may run again.
     */
    public void finish(Lease lease, byte @Nullable [] result) {
        finishCall(Errors.notNull("lease", lease), result).await();
    }

    /** The asynchronous form of {@link #finish}. Cancelling it does not stop it. */
    public CompletableFuture<@Nullable Void> finishAsync(Lease lease, byte @Nullable [] result) {
        return Errors.<@Nullable Void>ifNotNull("lease", lease, () -> finishCall(lease, result).start());
    }

    private Call<@Nullable Void> finishCall(Lease lease, @Nullable Object result) {
        return lease.<@Nullable Void>ending("runOnce.finish", fields -> null, arguments(), lease.handle, result);
    }

    /**
     * Returns the stored result. It is empty if the job has not run, or its result has expired.
     *
     * @throws InvalidArgumentException if the job has run, but its result could not be stored
     */
    public Optional<Result> result() {
        return new Call<>("runOnce.result", fields -> fields.optional(Result::read), arguments()).await();
    }

    /** The asynchronous form of {@link #result}. */
    public CompletableFuture<Optional<Result>> resultAsync() {
        return new Call<>("runOnce.result", fields -> fields.optional(Result::read), arguments()).start();
    }

    /** Deletes the result and the attempt count, and ends any delay, so that the job can run again. A run in progress keeps its lock. */
    public void forget() {
        Call.withoutResult("runOnce.forget", arguments()).await();
    }

    /** The asynchronous form of {@link #forget}. */
    public CompletableFuture<@Nullable Void> forgetAsync() {
        return Call.withoutResult("runOnce.forget", arguments()).start();
    }

    /** Returns the job's name. */
    public String name() {
        return name;
    }

    private @Nullable Object[] arguments() {
        return new @Nullable Object[] {clientAndOptions(), name, policy.keep, policy.retryAfter, policy.atLeastFor, policy.maxAttempts};
    }
}
