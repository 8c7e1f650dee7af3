package quorlock;

import java.lang.ref.Cleaner;
import org.jspecify.annotations.Nullable;

/** Owns an object of the native library, and frees it when this is garbage-collected. */
final class Handle {
    private static final Cleaner CLEANER = Cleaner.create();

    final long id;
    private final Cleaner.Cleanable cleanable;

    @SuppressWarnings({"unused", "UnusedVariable"}) // It only has to stay reachable.
    private final @Nullable Object dependency;

    Handle(long id, @Nullable Object dependency) {
        this(id, dependency, () -> {});
    }

    /** Keeps {@code dependency} alive as long as this handle. {@code beforeFree} must not refer to the handle. */
    Handle(long id, @Nullable Object dependency, Runnable beforeFree) {
        this.id = id;
        this.dependency = dependency;
        this.cleanable = CLEANER.register(this, () -> {
            beforeFree.run();
            Native.call("free", id);
        });
    }

    void free() {
        cleanable.clean();
    }
}
