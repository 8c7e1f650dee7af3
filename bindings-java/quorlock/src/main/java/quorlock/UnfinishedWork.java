package quorlock;

import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/** Warns when a body returns its work instead of doing it. A program may mean that, as with a stream over a snapshot. */
final class UnfinishedWork {
    private static final Set<String> LAZY_TYPES = Set.of(
            "java.util.stream.BaseStream",
            "java.util.concurrent.Flow$Publisher",
            "org.reactivestreams.Publisher",
            "io.reactivex.rxjava3.core.CompletableSource",
            "io.reactivex.rxjava3.core.MaybeSource",
            "io.reactivex.rxjava3.core.ObservableSource",
            "io.reactivex.rxjava3.core.SingleSource",
            "io.smallrye.mutiny.Uni",
            "io.vertx.core.Future",
            "kotlin.sequences.Sequence",
            "kotlinx.coroutines.Job",
            "kotlinx.coroutines.flow.Flow",
            "scala.concurrent.Future");

    // The values are of the JDK's types, so they do not keep this library's class loader alive.
    private static final ClassValue<Boolean> IS_LAZY = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            Class<?> parent = type.getSuperclass();
            return LAZY_TYPES.contains(type.getName())
                    || (parent != null && get(parent))
                    || Arrays.stream(type.getInterfaces()).anyMatch(this::get);
        }
    };
    private static final ClassValue<AtomicBoolean> WARNED = new ClassValue<>() {
        @Override
        protected AtomicBoolean computeValue(Class<?> body) {
            return new AtomicBoolean();
        }
    };

    private UnfinishedWork() {}

    /** Warns, once for each lambda or class of {@code body}, if its {@code result} would run after the release. */
    static void check(Lease lease, Object body, @Nullable Object result) {
        if (result != null && isUnfinished(result) && !WARNED.get(body.getClass()).getAndSet(true)) {
            Log.warn("the body returned unfinished work, which is not protected: finish it in the body,"
                    + " or return its stage from callAsync name=" + lease.name() + " kind=" + result.getClass().getName());
        }
    }

    private static boolean isUnfinished(Object result) {
        try {
            if (result instanceof CompletionStage<?> stage) {
                // A minimal stage is a Future whose isDone throws.
                return !stage.toCompletableFuture().isDone();
            }
            return result instanceof Future<?> future ? !future.isDone() : IS_LAZY.get(result.getClass());
        } catch (RuntimeException unknown) {
            return true;
        }
    }
}
