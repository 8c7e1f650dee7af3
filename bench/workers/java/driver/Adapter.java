package driver;

import java.time.Duration;

/**
 * A lock library as the driver uses it.
 *
 * @param info the library's name and version
 */
public record Adapter(String info, Locks locks) {
    /** Creates lock objects. The driver does this outside the timed code. */
    public interface Locks {
        Mutex get(String name, Duration ttl);
    }

    /** A reusable lock object. */
    public interface Mutex {
        /** Blocks until this thread holds the lock, and returns the release, which the same thread must run. */
        Runnable acquire();
    }
}
