package quorlock;

import java.io.InterruptedIOException;
import java.nio.channels.ClosedByInterruptException;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** A call of {@link Lock#getOrRun} whose first read has missed. The core decides who goes next, and who shares a failure. */
final class Flight implements AutoCloseable {
    /** The open flights by ID. Its monitor also guards their {@link #cause}. */
    private static final Map<Long, Flight> OPEN = new HashMap<>();

    private final Lock lock;
    private final Handle handle;
    private final long id;
    private @Nullable Throwable cause;

    /** It is the caller's turn if there is a {@code lease}. Otherwise another caller's turn has ended, perhaps with a {@code failure}. */
    private record Step(@Nullable Lease lease, @Nullable SharedFailureException failure) {}

    Flight(Lock lock) {
        Fields created = Native.call("flight.create", lock.arguments()).fields();
        this.lock = lock;
        handle = new Handle(created.id(), lock.client);
        id = created.number();
        synchronized (OPEN) {
            OPEN.put(id, this);
        }
    }

    /** Calls {@code read}, and refuses a null in place of an empty result. */
    static <T, E extends Exception> Optional<T> find(Lookup<T, E> read) throws E {
        return checked(read.find());
    }

    static <T> CompletionStage<Optional<T>> findAsync(Supplier<? extends CompletionStage<Optional<T>>> read) {
        return CompletableFuture.completedFuture(read).thenCompose(it -> checked(it.get())).thenApply(Flight::checked);
    }

    private static <T> T checked(@Nullable T result) {
        if (result == null) {
            throw Errors.invalid("read", "(not shown)", "returned null: return Optional.empty() if there is no value");
        }
        return result;
    }

    @SuppressWarnings("NullAway") // The result is empty only if `make` has returned null.
    <T, E extends Exception> T run(Lookup<T, E> read, Body<Lease, T, E> make) throws E {
        while (true) {
            Step step = lock.reenter().map(lease -> new Step(lease, null)).orElseGet(() -> nextCall().await());
            if (step.lease != null) {
                Lease lease = lock.own(step.lease);
                Body<Lease, Optional<T>, E> turn = _ -> {
                    Optional<T> found = find(read);
                    return found.isPresent() ? found : make(make, lease);
                };
                return Scope.run(lease, turn, Scope.<Optional<T>>release(lease)).get().orElse(null);
            }
            Optional<T> found = find(read);
            if (found.isPresent()) {
                return found.get();
            }
            throwFailure(step);
        }
    }

    private <T, E extends Exception> Optional<T> make(Body<Lease, T, E> make, Lease lease) throws E {
        try {
            return finished(make.call(lease));
        } catch (Throwable error) {
            if (!Thread.currentThread().isInterrupted()) {
                share(error);
            }
            throw error;
        }
    }

    /** The result is empty only if {@code make} has returned null. */
    <T> CompletionStage<Optional<T>> runAsync(
            Supplier<? extends CompletionStage<Optional<T>>> read, Function<Lease, ? extends CompletionStage<T>> make, Steps steps) {
        CompletableFuture<Step> next = steps.start(nextCall());
        CompletionStage<Optional<T>> result = next.thenCompose(step -> {
            Lease lease = step.lease;
            if (lease != null) {
                Function<Lease, CompletionStage<Optional<T>>> turn = _ -> orElse(findAsync(read), () -> makeAsync(make, lease));
                return Scope.runAsync(lease, turn, Scope.<Optional<T>>release(lease)).thenApply(Scope.Outcome::get);
            }
            return orElse(findAsync(read), () -> {
                throwFailure(step);
                return runAsync(read, make, steps);
            });
        });
        steps.onStop(() -> next.cancel(false));
        return result;
    }

    static <T> CompletionStage<Optional<T>> orElse(CompletionStage<Optional<T>> first, Supplier<CompletionStage<Optional<T>>> second) {
        return first.thenCompose(found -> found.isPresent() ? CompletableFuture.completedFuture(found) : second.get());
    }

    private <T> CompletionStage<Optional<T>> makeAsync(Function<Lease, ? extends CompletionStage<T>> make, Lease lease) {
        return CompletableFuture.completedFuture(lease).thenCompose(make).thenApply(Flight::finished).whenComplete((_, error) -> {
            if (error != null) {
                share(CallFuture.unwrap(error));
            }
        });
    }

    private static <T> Optional<T> finished(@Nullable T made) {
        UnfinishedWork.check(made);
        return Optional.ofNullable(made);
    }

    private Call<Step> nextCall() {
        Function<Fields, Step> convert = result -> {
            Fields fields = result.fields();
            return new Step(fields.optional(lease -> new Lease(lock.client, lease)).orElse(null), fields.optional(Errors::readShared).orElse(null));
        };
        return new Call<>("flight.next", convert, handle, lock.reentrant).discardBy(step -> {
            if (step.lease != null) {
                step.lease.discard();
            }
        });
    }

    /** Fails the callers that wait for this one, unless it was only cancelled. They get no message of {@code error}, which may have a secret. */
    private void share(Throwable error) {
        if (Scope.causes(error).anyMatch(Flight::reportsCancellation)) {
            return;
        }
        synchronized (OPEN) {
            for (long other : Native.call("flight.fail", handle, error.getClass().getName()).list(Fields::number)) {
                Flight waiter = OPEN.get(other);
                if (waiter != null) {
                    waiter.cause = error;
                }
            }
        }
    }

    /** The subclasses of InterruptedIOException report timeouts. */
    private static boolean reportsCancellation(Throwable error) {
        return error instanceof InterruptedException
                || error.getClass() == InterruptedIOException.class
                || error instanceof ClosedByInterruptException
                || error instanceof CancelledException
                || error instanceof CancellationException;
    }

    private void throwFailure(Step step) {
        if (step.failure != null) {
            synchronized (OPEN) {
                step.failure.initCause(cause);
            }
            throw step.failure;
        }
    }

    @Override
    public void close() {
        synchronized (OPEN) {
            OPEN.remove(id);
        }
        handle.free();
    }
}
