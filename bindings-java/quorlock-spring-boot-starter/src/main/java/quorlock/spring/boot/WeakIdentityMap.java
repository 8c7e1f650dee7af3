package quorlock.spring.boot;

import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/** A thread-safe map that does not keep its keys alive. It compares them by identity, because an entity's own {@code equals} can do anything. */
final class WeakIdentityMap<V> {
    private final Map<Reference<?>, V> values = new ConcurrentHashMap<>();
    private final ReferenceQueue<Object> collected = new ReferenceQueue<>();

    private static final class Key extends WeakReference<Object> {
        private final int hash;

        Key(Object key, @Nullable ReferenceQueue<Object> queue) {
            super(key, queue);
            hash = System.identityHashCode(key);
        }

        @Override
        public boolean equals(@Nullable Object other) {
            Object key = get();
            return this == other || (key != null && other instanceof Key that && that.refersTo(key));
        }

        @Override
        public int hashCode() {
            return hash;
        }
    }

    @Nullable V get(Object key) {
        try {
            return values.get(new Key(key, null));
        } finally {
            Reference.reachabilityFence(key);
        }
    }

    /** {@code value} must not refer to {@code key}. */
    void put(Object key, V value) {
        for (Reference<?> gone = collected.poll(); gone != null; gone = collected.poll()) {
            values.remove(gone);
        }
        values.put(new Key(key, collected), value);
    }
}
