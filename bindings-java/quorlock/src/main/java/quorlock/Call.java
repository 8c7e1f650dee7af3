package quorlock;

import java.lang.ref.Reference;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** One operation that needs a server. Run it once, by {@link #await} or {@link #start}. */
final class Call<T extends @Nullable Object> {
    private static final AtomicLong LAST_ID = new AtomicLong();

    private final Long id = LAST_ID.incrementAndGet();
    private final String operation;
    private final Function<Fields, T> convert;
    private final @Nullable Object[] arguments;

    private boolean cancellable = true;
    private Consumer<T> discard = value -> {};
    private Consumer<QuorlockException> onError = error -> {};
    private volatile @Nullable Object result;

    /** {@code convert} always runs after a success, even if nobody wants the result any more. */
    Call(String operation, Function<Fields, T> convert, @Nullable Object... arguments) {
        this.operation = operation;
        this.convert = convert;
        this.arguments = arguments;
    }

    static Call<@Nullable Void> withoutResult(String operation, @Nullable Object... arguments) {
        return new Call<@Nullable Void>(operation, fields -> null, arguments);
    }

    /** Creates a call that returns a lease of {@code client}. */
    static Call<Lease> forLease(String operation, Handle client, @Nullable Object... arguments) {
        return new Call<>(operation, fields -> new Lease(client, fields), arguments).discardBy(Lease::discard);
    }

    /** Makes the call finish despite an interrupt or a cancelled future. */
    Call<T> toCompletion() {
        cancellable = false;
        return this;
    }

    /** Sets how to undo a result that arrives after its future was cancelled. */
    Call<T> discardBy(Consumer<T> discard) {
        this.discard = discard;
        return this;
    }

    Call<T> onError(Consumer<QuorlockException> onError) {
        this.onError = onError;
        return this;
    }

    /** Runs the call on behalf of this thread, which parks until it has ended. A cancelled call ends immediately. */
    T await() {
        Thread caller = Thread.currentThread();
        if (cancellable && caller.isInterrupted()) {
            throw CancelledException.interrupted();
        }
        send(caller, Block.leases(), received -> {
            result = received;
            LockSupport.unpark(caller);
        });
        boolean interrupted = false;
        while (result == null) {
            LockSupport.park(this);
            if (Thread.interrupted()) {
                interrupted = true;
                cancel();
            }
        }
        if (interrupted) {
            caller.interrupt();
        }
        try {
            return read(result, caller);
        } catch (CancelledException cancelled) {
            throw CancelledException.interrupted();
        }
    }

    /** Starts the call on behalf of no thread. */
    CallFuture<T> start() {
        return start(Function.identity());
    }

    /** Starts the call, and passes its value to {@code next} on a pooled thread. Cancelling the result does not stop {@code next}. */
    <U extends @Nullable Object> CallFuture<U> startThen(Function<T, CompletionStage<U>> next) {
        return start(call -> {
            CallFuture<U> composed = call.newIncompleteFuture();
            composed.follow(call.thenCompose(next));
            return composed;
        });
    }

    private <U extends @Nullable Object> CallFuture<U> start(Function<CallFuture<T>, CallFuture<U>> addStages) {
        // Either the result or a cancellation takes this. Afterwards, derived stages keep neither the arguments nor the value alive.
        AtomicReference<@Nullable Consumer<CallFuture<?>>> pending = new AtomicReference<>();
        CallFuture<T> future = new CallFuture<>(stage -> Optional.ofNullable(pending.getAndSet(null)).ifPresent(it -> it.accept(stage)));
        if (cancellable) {
            pending.set(stage -> {
                cancel();
                // Failing the future now would complete that stage with the wrong error.
                stage.afterwards(() -> future.fail(new CancellationException("the call was cancelled")));
            });
        }
        CallFuture<U> last = addStages.apply(future);
        listen(received -> Dispatcher.runCallback(() -> complete(future, received, !cancellable || pending.getAndSet(null) != null)));
        return last;
    }

    private void complete(CallFuture<T> future, @Nullable Object received, boolean isWanted) {
        try {
            T value = read(received, null);
            if (!isWanted || !future.succeed(value)) {
                discard.accept(value);
            }
        } catch (RuntimeException | Error error) {
            if (isWanted) {
                future.fail(error);
            }
        }
    }

    /** Starts the call, and passes its unchecked result to {@code receiver} on the dispatcher's thread. */
    void listen(Consumer<@Nullable Object> receiver) {
        send(null, List.of(), receiver);
    }

    /** Ends {@link #listen}. The call continues, but its result wakes no thread. */
    void stopListening() {
        Dispatcher.forget(id);
        Native.call("ignore", id);
    }

    private void send(@Nullable Thread caller, List<Long> blocks, Consumer<@Nullable Object> receiver) {
        Consumer<@Nullable Object> keepingArguments = received -> {
            try {
                receiver.accept(received);
            } finally {
                // A lease that is collected before its release has started would stay held.
                Reference.reachabilityFence(arguments);
            }
        };
        Long thread = caller == null ? null : caller.threadId();
        Object received = null;
        try {
            Dispatcher.expect(id, keepingArguments);
            // In native code, a virtual thread would block its carrier.
            if (caller != null && !caller.isVirtual()) {
                received = Native.run(id, thread, blocks, operation, arguments);
            } else {
                Native.start(id, thread, blocks, operation, arguments);
            }
        } catch (RuntimeException | Error notStarted) {
            Dispatcher.forget(id);
            throw notStarted;
        }
        if (received != null) {
            result = received;
            Dispatcher.forget(id);
        }
    }

    private void cancel() {
        if (cancellable) {
            Native.callDespiteFullHeap("cancel", id);
        }
    }

    private T read(@Nullable Object received, @Nullable Thread caller) {
        try {
            Fields fields = new Fields(received, caller);
            if (fields.bool()) {
                return convert.apply(fields);
            }
            QuorlockException error = Errors.read(fields);
            onError.accept(error);
            throw error;
        } catch (VirtualMachineError error) {
            // A lease that has no Java object would be renewed forever.
            freeObjects(received);
            throw error;
        }
    }

    private static void freeObjects(@Nullable Object value) {
        if (value instanceof Wire.NewObject object) {
            Native.discard(object.id());
        } else if (value instanceof Object[] items) {
            for (Object item : items) {
                freeObjects(item);
            }
        }
    }
}
