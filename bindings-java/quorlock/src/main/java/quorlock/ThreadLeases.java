package quorlock;

import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** A list of lease handles for each thread. It holds only numbers, so it keeps neither a lease nor this class loader alive. */
final class ThreadLeases {
    /** The leases whose function the thread is running, by which the core detects that it would wait for itself. */
    static final ThreadLeases BLOCKS = new ThreadLeases();

    /** The leases that the thread may enter again. */
    static final ThreadLeases REENTRANT = new ThreadLeases();

    @SuppressWarnings("ThreadLocalUsage") // Both instances are static.
    private final ThreadLocal<@Nullable List<Long>> leases = new ThreadLocal<>();

    private ThreadLeases() {}

    List<Long> get() {
        List<Long> ids = leases.get();
        return ids == null ? List.of() : ids;
    }

    void set(List<Long> ids) {
        leases.set(ids);
    }

    void add(Handle lease) {
        List<Long> ids = new ArrayList<>(get());
        ids.add(lease.id);
        set(ids);
    }
}
