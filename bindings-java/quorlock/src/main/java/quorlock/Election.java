package quorlock;

import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * A leader election, which keeps one instance active while the others stand by. It is immutable, and threads can share it.
 *
 * <p>The leader holds a {@link Lease}, whose fencing token is the term number. A lost lease is a demotion. Releasing the lease resigns,
 * and the next candidate leads immediately. The {@linkplain #label label} identifies the leader to others.
 */
@SuppressWarnings({"overloads", "FunctionalInterfaceClash"}) // Of two overloads, a lambda always selects the throwing one.
public final class Election extends LockOptions<Election> {
    private final String name;
    private final @Nullable Duration lockDelay;
    private final @Nullable Handle within;

    Election(Handle client, String name) {
        this(client, Values.DEFAULT, name, null, null);
    }

    private Election(Handle client, Values options, String name, @Nullable Duration lockDelay, @Nullable Handle within) {
        super(client, options);
        this.name = name;
        this.lockDelay = lockDelay;
        this.within = within;
    }

    @Override
    Election with(Values options) {
        return new Election(client, options, name, lockDelay, within);
    }

    /** Sets how long nobody may lead after a leader is lost without resigning, so that its work in flight can finish. Defaults to none. */
    public Election lockDelay(@Nullable Duration lockDelay) {
        return new Election(client, options, name, lockDelay, within);
    }

    /** Makes a campaign part of the work that holds {@code lease}, so that a closing client admits it. See {@link Lock#within}. */
    public Election within(@Nullable Lease lease) {
        return new Election(client, options, name, lockDelay, Lease.handleOf(lease));
    }

    /**
     * Waits until this candidate is the leader, and returns its lease. The errors are those of {@link Lock#acquire}.
     *
     * <p>The lease is renewed until it is released or lost, even if you keep no reference to it.
     */
    public Lease campaign() {
        return campaignCall().await();
    }

    /** The asynchronous form of {@link #campaign}. */
    public CompletableFuture<Lease> campaignAsync() {
        return campaignCall().start();
    }

    private Call<Lease> campaignCall() {
        return Call.forLease("election.campaign", client, arguments());
    }

    /**
     * Runs {@code body} on this thread while this candidate is the leader, and campaigns again after each loss. When {@code body} ends
     * within its term, this resigns and returns its value.
     *
     * <p>The campaign ignores {@link #waitTime}, and retries through outages. A loss interrupts the thread, as in {@link Lock#call}.
     * Another interrupt in the same term cannot always be told from that one, so close the client to stop the election reliably.
     * Some connection pools report the interrupt as a plain {@code SQLException}, so one that follows it is logged and not thrown.
     *
     * @throws E if {@code body} throws it, unless it only reports the interrupt or the loss
     * @throws ClosedException if the client is closed
     * @throws CancelledException if the thread is interrupted during a campaign
     */
    public <T extends @Nullable Object, E extends Exception> T call(Body<Lease, T, E> body) throws E {
        Errors.notNull("body", body);
        while (true) {
            Lease lease = nextTerm().await();
            Scope.Outcome<T> term = Scope.run(lease, body, Scope.<T>release(lease), Election::isSqlException);
            LockLostException loss = term.loss();
            if (loss == null) {
                return term.get();
            }
            Stream.of(loss.getSuppressed()).flatMap(Scope::causes).filter(Election::isSqlException).findFirst().ifPresent(this::logDiscarded);
        }
    }

    /** Compares names, because the module java.sql may be absent. */
    private static boolean isSqlException(Throwable error) {
        return Stream.<Class<?>>iterate(error.getClass(), type -> type != null, Class::getSuperclass)
                .anyMatch(type -> type.getName().equals("java.sql.SQLException"));
    }

    /** Omits the exception's message, which may contain a JDBC URL with its password. */
    private void logDiscarded(Throwable sqlException) {
        Log.warn("the leader's body threw an SQLException after its term was lost; campaigning again name="
                + name + " kind=" + sqlException.getClass().getName() + " sql_state=" + ((SQLException) sqlException).getSQLState());
    }

    /** Like {@link #call(Body)}, for work that may throw any {@link Throwable}. */
    public <T extends @Nullable Object, E extends Throwable> T call(ThrowingBody<Lease, T, E> body) throws E {
        return call((Body<Lease, T, RuntimeException>) body);
    }

    /** Like {@link #call}, for work that returns nothing. */
    public <E extends Exception> void run(Task<Lease, E> task) throws E {
        call(Scope.asBody(task));
    }

    /** Like {@link #run(Task)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> void run(ThrowingTask<Lease, E> task) throws E {
        run((Task<Lease, RuntimeException>) task);
    }

    /**
     * The asynchronous form of {@link #call}. A term's work is over when its stage has completed, so complete that after
     * {@link Lease#lost}. Cancelling the result or a derived stage ends the candidacy, but not a term that has begun.
     */
    public <T extends @Nullable Object> CompletableFuture<T> callAsync(Function<Lease, ? extends CompletionStage<T>> body) {
        return Errors.<T>ifNotNull("body", body, () -> new AsyncCandidate<T>(this::nextTerm, body).start());
    }

    private Call<Lease> nextTerm() {
        return Call.forLease("election.nextTerm", client, arguments());
    }

    /** Returns the current leader, whose fencing token is the term. The result is empty if nobody leads, as during the lock delay. */
    public Optional<LockInfo> leader() {
        return new Call<>("election.leader", LockInfo::readOptional, arguments()).await();
    }

    /** The asynchronous form of {@link #leader}. */
    public CompletableFuture<Optional<LockInfo>> leaderAsync() {
        return new Call<>("election.leader", LockInfo::readOptional, arguments()).start();
    }

    /** Returns a watch that reports the current leader, and then each change. */
    public LeaderWatch watch() {
        return new LeaderWatch(new Handle(Native.call("election.watch", arguments()).id(), client));
    }

    /** Returns the election's name. */
    public String name() {
        return name;
    }

    private @Nullable Object[] arguments() {
        return new @Nullable Object[] {clientAndOptions(), name, lockDelay, within};
    }
}
