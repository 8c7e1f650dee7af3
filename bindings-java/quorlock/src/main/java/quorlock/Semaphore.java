package quorlock;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** A fair semaphore, which limits how many holders work concurrently. It is immutable, and threads can share it. */
@SuppressWarnings({"overloads", "FunctionalInterfaceClash"}) // Of two overloads, a lambda always selects the throwing one.
public final class Semaphore {
    private final Handle client;
    private final String name;
    private final int permits;

    Semaphore(Handle client, String name, int permits) {
        this.client = client;
        this.name = name;
        this.permits = permits;
    }

    /** Returns a lock whose lease holds one permit. */
    public Lock permit() {
        return permits(1);
    }

    /** Returns a lock whose lease holds {@code n} permits, at most 1000. They are acquired together. */
    public Lock permits(int n) {
        return new Lock(client, "permits", name, permits, n);
    }

    /** Runs {@code task} with one permit, as {@link Lock#run(Task)} does. Without this, Kotlin's own {@code run} would take none. */
    public <E extends Exception> void run(Task<Lease, E> task) throws E {
        permit().run(task);
    }

    /** Like {@link #run(Task)}, for work that may throw any {@link Throwable}. */
    public <E extends Throwable> void run(ThrowingTask<Lease, E> task) throws E {
        permit().run(task);
    }

    /** Returns the number of free permits. */
    public int available() {
        return call("semaphore.available", Fields::integer).await();
    }

    /** The asynchronous form of {@link #available}. */
    public CompletableFuture<Integer> availableAsync() {
        return call("semaphore.available", Fields::integer).start();
    }

    /** Returns the holders of the permits. */
    public List<Holder> holders() {
        return call("semaphore.holders", fields -> fields.list(Holder::read)).await();
    }

    /** The asynchronous form of {@link #holders}. */
    public CompletableFuture<List<Holder>> holdersAsync() {
        return call("semaphore.holders", fields -> fields.list(Holder::read)).start();
    }

    /** Returns the semaphore's name. */
    public String name() {
        return name;
    }

    private <T> Call<T> call(String operation, Function<Fields, T> convert) {
        return new Call<>(operation, convert, client, name, permits);
    }
}
