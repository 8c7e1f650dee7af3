package quorlock;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Builds exceptions from the errors of the native library. */
final class Errors {
    private Errors() {}

    /** Throws the error of a failed result. Otherwise returns {@code result}, positioned at its value. */
    static Fields check(Fields result) {
        if (!result.bool()) {
            throw read(result);
        }
        return result;
    }

    static QuorlockException read(Fields result) {
        Fields fields = result.fields();
        String kind = fields.string();
        QuorlockException.Details details = readDetails(fields);
        Optional<LostReason> reason = fields.optional(it -> it.constant(LostReason.class));
        return switch (kind) {
            case "LockBusy" -> new LockBusyException(details);
            case "Deadlock" -> new DeadlockException(details);
            case "Conflict" -> new ConflictException(details);
            case "LockLost" -> new LockLostException(details, reason.orElse(LostReason.TAKEN));
            case "Unavailable" -> new UnavailableException(details);
            case "StaleFence" -> new StaleFenceException(details, fields.number());
            case "ServerRefused" -> new ServerRefusedException(details);
            case "InvalidArgument" -> new InvalidArgumentException(details);
            case "Closed" -> new ClosedException(details);
            case "Cancelled" -> new CancelledException(details);
            default -> new InternalException(details.message());
        };
    }

    /** Reads the error with which a flight reports another caller's failure. */
    static SharedFailureException readShared(Fields result) {
        Fields fields = result.fields();
        fields.next(); // The kind.
        return new SharedFailureException(readDetails(fields));
    }

    private static QuorlockException.Details readDetails(Fields fields) {
        return new QuorlockException.Details(
                fields.string(),
                (String) fields.next(),
                (String) fields.next(),
                fields.list(Errors::readServer),
                fields.integer(),
                fields.duration(),
                fields.optional(it -> it.constant(QuorlockException.Outcome.class)).orElse(null),
                fields.optional(it -> it.constant(TransactionOutcome.class)).orElse(null));
    }

    private static QuorlockException.ServerReport readServer(Fields result) {
        Fields fields = result.fields();
        return new QuorlockException.ServerReport(fields.string(), fields.string());
    }

    static InvalidArgumentException invalid(String parameter, String value, String reason) {
        return new InvalidArgumentException(parameter + " = " + value + ": " + reason);
    }

    /** Checks an argument that the native library does not see. */
    static <T> T notNull(String parameter, @Nullable T value) {
        if (value == null) {
            throw invalid(parameter, "null", "must not be null");
        }
        return value;
    }

    /** Like {@link #notNull}, for a method that reports its errors through a future. */
    static <T extends @Nullable Object> CompletableFuture<T> ifNotNull(
            String parameter, @Nullable Object value, Supplier<CompletableFuture<T>> start) {
        return Errors.<T>inFuture(() -> {
            notNull(parameter, value);
            return start.get();
        });
    }

    /** Reports an error in the arguments through the future, like every other error of an asynchronous method. */
    static <T extends @Nullable Object> CompletableFuture<T> inFuture(Supplier<CompletableFuture<T>> start) {
        try {
            return start.get();
        } catch (QuorlockException error) {
            return CompletableFuture.failedFuture(error);
        }
    }

    /** Copies a collection that the caller may change. The native library reports a null list or element. */
    static @Nullable List<String> copy(@Nullable Collection<String> items) {
        return items == null ? null : new ArrayList<>(items);
    }
}
