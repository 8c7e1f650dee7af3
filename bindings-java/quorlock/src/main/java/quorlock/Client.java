package quorlock;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A client for one deployment, or for a quorum of independent Redis servers (Redlock).
 *
 * <p>Create one per process; it is thread-safe. It connects on first use, and reconnects automatically.
 */
public final class Client implements AutoCloseable {
    static final String VERSION = "0.3.0";

    private final Handle handle;
    private final List<String> addresses;
    private final Runnable releaseDispatcher = Dispatcher.retain();

    Client(Fields created, @Nullable Callable<Credentials> credentials) {
        handle = new Handle(created.id(), credentials, releaseDispatcher);
        addresses = created.list(Fields::string);
    }

    /**
     * Creates a client with default options, for one URL or for a quorum of several Redis URLs.
     *
     * @see ClientBuilder#build
     */
    public static Client create(String... urls) {
        return builder(urls).build();
    }

    /** Returns a builder for a client with options. */
    public static ClientBuilder builder(String... urls) {
        return builder(Arrays.asList(Errors.notNull("urls", urls)));
    }

    /** Returns a builder for a client with options. */
    public static ClientBuilder builder(Collection<String> urls) {
        return new ClientBuilder(urls);
    }

    /** Returns quorlock's version. */
    public static String version() {
        return VERSION;
    }

    /** Returns the lock with this name, of 1 to 1024 bytes. It holds nothing until it is acquired. */
    public Lock lock(String name) {
        return new Lock(handle, "lock", name);
    }

    /** Returns a multi-lock, which acquires up to 1000 locks together: all or none, and without deadlocks. */
    public Lock lockAll(Collection<String> names) {
        return new Lock(handle, "all", Limits.cut(names));
    }

    /** Returns a read-write lock. It is separate from the {@link #lock} of the same name. */
    public RwLock rwLock(String name) {
        return new RwLock(handle, name);
    }

    /** Returns a semaphore that has this many permits. */
    public Semaphore semaphore(String name, int permits) {
        return new Semaphore(handle, name, permits);
    }

    /** Returns a leader election. */
    public Election election(String name) {
        return new Election(handle, name);
    }

    /** Returns a job that runs once, and then counts as done for {@code keep}. With zero, every call runs it, but never concurrently. */
    public RunOnce runOnce(String name, Duration keep) {
        return new RunOnce(handle, name, keep);
    }

    /** Returns a builder for a job that runs once per scheduled time. */
    public ScheduledJobBuilder scheduled(String name) {
        return new ScheduledJobBuilder(handle, name);
    }

    /**
     * Returns a rate limiter. It needs Redis or Valkey.
     *
     * @throws InvalidArgumentException if the name or the rate is invalid
     */
    public RateLimit rateLimit(String name, Rate rate) {
        return new RateLimit(Native.call("rateLimit.create", handle, name, Errors.notNull("rate", rate).arguments()), handle, name);
    }

    /** Returns the atomic updates of Redis values. They need a client with one Redis or Valkey URL. */
    public Atomic atomic() {
        return new Atomic(handle);
    }

    /**
     * Takes over a lease that {@link Lease#export} has returned, in any process and language.
     *
     * @throws LockLostException if the lease has expired or was already adopted
     */
    public Lease adopt(String export) {
        return adoptCall(export).await();
    }

    /** The asynchronous form of {@link #adopt}. */
    public CompletableFuture<Lease> adoptAsync(String export) {
        return adoptCall(export).start();
    }

    private Call<Lease> adoptCall(String export) {
        return Call.forLease("client.adopt", handle, handle, export);
    }

    /** Returns a snapshot of a lock on the servers. To check whether you hold a lock, use its lease instead. */
    public LockInfo inspect(String name) {
        return call("client.inspect", LockInfo::read, name).await();
    }

    /** The asynchronous form of {@link #inspect}. */
    public CompletableFuture<LockInfo> inspectAsync(String name) {
        return call("client.inspect", LockInfo::read, name).start();
    }

    /** Returns the holders and waiters of the lock, semaphore and read-write lock with this name. */
    public Status status(String name) {
        return call("client.status", Status::read, name).await();
    }

    /** The asynchronous form of {@link #status}. */
    public CompletableFuture<Status> statusAsync(String name) {
        return call("client.status", Status::read, name).start();
    }

    /** Lists the names that start with {@code prefix} and are held or waited for. On Redis this scans all keys. */
    public List<String> names(String prefix) {
        return call("client.names", fields -> fields.list(Fields::string), Limits.cut(prefix)).await();
    }

    /** The asynchronous form of {@link #names}. */
    public CompletableFuture<List<String>> namesAsync(String prefix) {
        return call("client.names", fields -> fields.list(Fields::string), Limits.cut(prefix)).start();
    }

    /**
     * Takes a lock away from its holder, and returns a fencing token above the holder's. This ignores interrupts.
     *
     * <p>The holder notices only at its next renewal, so it may overlap with the next one.
     */
    public long breakLock(String name) {
        return call("client.breakLock", Fields::number, name).toCompletion().await();
    }

    /** The asynchronous form of {@link #breakLock}. */
    public CompletableFuture<Long> breakLockAsync(String name) {
        return call("client.breakLock", Fields::number, name).toCompletion().start();
    }

    /** Returns the last success and the last attempt of a {@linkplain #scheduled scheduled job}. */
    public JobRecord jobRecord(String name) {
        return call("client.jobRecord", JobRecord::read, name).await();
    }

    /** The asynchronous form of {@link #jobRecord}. */
    public CompletableFuture<JobRecord> jobRecordAsync(String name) {
        return call("client.jobRecord", JobRecord::read, name).start();
    }

    /** Reads the records of up to 1000 {@linkplain #scheduled scheduled jobs}, and formats them as Prometheus gauges. */
    public String jobMetrics(Collection<String> names) {
        return call("client.jobMetrics", Fields::string, Limits.cut(names)).await();
    }

    /** The asynchronous form of {@link #jobMetrics}. */
    public CompletableFuture<String> jobMetricsAsync(Collection<String> names) {
        return call("client.jobMetrics", Fields::string, Limits.cut(names)).start();
    }

    /** Pings every server for at most 1 s. An unreachable server is no error: its status has the cause. */
    public List<ServerStatus> ping() {
        return ping(null);
    }

    /** Like {@link #ping()}, with a timeout. */
    public List<ServerStatus> ping(@Nullable Duration timeout) {
        return call("client.ping", fields -> fields.list(ServerStatus::read), timeout).await();
    }

    /** The asynchronous form of {@link #ping(Duration)}. */
    public CompletableFuture<List<ServerStatus>> pingAsync(@Nullable Duration timeout) {
        return call("client.ping", fields -> fields.list(ServerStatus::read), timeout).start();
    }

    private <T> Call<T> call(String operation, Function<Fields, T> convert, @Nullable Object argument) {
        return new Call<>(operation, convert, handle, argument);
    }

    /** Returns this client's counters and histograms. This makes no network call, and also works on a closed client. */
    public Stats stats() {
        return Stats.read(Native.call("client.stats", handle));
    }

    /** Returns the counters of this client's rate limits, as {@link #stats} does for its locks. */
    public RateLimitStats rateLimitStats() {
        return RateLimitStats.read(Native.call("client.rateLimitStats", handle));
    }

    /** Returns the {@link #stats} and {@link #rateLimitStats} in Prometheus's text format, with {@code labels} on every sample. */
    public String prometheus(Map<String, String> labels) {
        List<String> pairs = new ArrayList<>();
        Errors.notNull("labels", labels).forEach((name, value) -> Collections.addAll(pairs, name, value));
        return Native.call("client.prometheus", handle, pairs).string();
    }

    /** Returns the servers' addresses, without credentials. */
    public List<String> addresses() {
        return addresses;
    }

    /** Returns whether the client is closed or draining. */
    public boolean closed() {
        return Native.call("client.closed", handle).bool();
    }

    /** Closes the client without waiting for holders, unless a drain is already running. See {@link #close(Duration)}. */
    @Override
    public void close() {
        if (closed()) {
            new Call<@Nullable Void>("client.waitForDrain", fields -> null, handle).toCompletion().await();
        }
        close(Duration.ZERO);
    }

    /**
     * Shuts the client down gracefully. This ignores interrupts. Calling it again can only shorten the drain.
     *
     * <p>Waiting and new acquires fail with {@link ClosedException}. Holders get up to {@code drain} to finish, and can keep using the
     * client meanwhile. An acquire counts as a holder's if it blocks a thread that holds a lease, or names one with {@link Lock#within}.
     *
     * <p>Leases that are still held after the drain are lost, and are no longer renewed. Their work may still be running, so this frees no
     * lock. Each stays taken until you release it, the JVM exits or its TTL expires.
     */
    public void close(Duration drain) {
        closeCall(drain).await();
        Log.flushIfExiting();
    }

    /** The asynchronous form of {@link #close(Duration)}. */
    public CompletableFuture<@Nullable Void> closeAsync(Duration drain) {
        return closeCall(drain).start();
    }

    private Call<@Nullable Void> closeCall(Duration drain) {
        Function<Fields, @Nullable Void> onClosed = fields -> {
            releaseDispatcher.run();
            return null;
        };
        return new Call<@Nullable Void>("client.close", onClosed, handle, drain).toCompletion();
    }

    @Override
    public String toString() {
        return "Client" + addresses;
    }
}
