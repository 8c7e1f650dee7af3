package quorlock.locks;

import java.util.HashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import quorlock.Client;
import quorlock.Lease;

/** A lock that the current thread has acquired, and how many times. The thread keeps the lease reachable until its last unlock. */
final class Hold {
    /** A thread has a map only while it holds a lock, so an idle pooled thread keeps neither memory nor this class loader. */
    private static final ThreadLocal<@Nullable Map<Key, Hold>> OF_THREAD = new ThreadLocal<>();

    final Lease lease;
    private final Key key;
    private int count = 1;

    record Key(Client client, String name) {}

    private Hold(Key key, Lease lease) {
        this.key = key;
        this.lease = lease;
    }

    static @Nullable Hold find(Key key) {
        Map<Key, Hold> holds = OF_THREAD.get();
        return holds == null ? null : holds.get(key);
    }

    static void add(Key key, Lease lease) {
        Map<Key, Hold> holds = OF_THREAD.get();
        if (holds == null) {
            holds = new HashMap<>();
            OF_THREAD.set(holds);
        }
        holds.put(key, new Hold(key, lease));
    }

    int count() {
        return count;
    }

    void enter() {
        lease.ensureHeld();
        count = Math.incrementExact(count);
    }

    /** Counts the unlock even if it throws, so that the thread can acquire the lock again after a loss. */
    void exit() {
        if (--count > 0) {
            lease.ensureHeld();
            return;
        }
        Map<Key, Hold> holds = OF_THREAD.get();
        if (holds != null && holds.remove(key, this) && holds.isEmpty()) {
            OF_THREAD.remove();
        }
        lease.close();
    }
}
