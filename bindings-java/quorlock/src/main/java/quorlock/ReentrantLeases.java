package quorlock;

import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** The handles of the leases that each thread may enter again. These numbers keep neither a lease nor this class loader alive. */
final class ReentrantLeases {
    private static final ThreadLocal<@Nullable List<Long>> OF_THREAD = new ThreadLocal<>();

    private ReentrantLeases() {}

    static List<Long> get() {
        List<Long> ids = OF_THREAD.get();
        return ids == null ? List.of() : ids;
    }

    static void set(List<Long> ids) {
        OF_THREAD.set(ids);
    }

    static void add(Handle lease) {
        List<Long> ids = new ArrayList<>(get());
        ids.add(lease.id);
        set(ids);
    }

    static void remove(Handle lease) {
        set(get().stream().filter(id -> id != lease.id).toList());
    }
}
