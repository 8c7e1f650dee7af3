package quorlock;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/**
 * A snapshot of the lock, semaphore and read-write lock of one name.
 *
 * @param lock the state of the lock
 * @param since when the lock was acquired, if that is known
 * @param permits the holders of the semaphore's permits
 * @param rw the holders of the read-write lock
 * @param waiters the total number of waiters for all three
 * @param queue the first 20 waiters of each queue, in order
 */
public record Status(LockInfo lock, Optional<Instant> since, List<Holder> permits, List<Holder> rw, long waiters, List<Holder> queue) {
    static Status read(Fields result) {
        Fields fields = result.fields();
        return new Status(LockInfo.read(fields), fields.optional(Fields::instant), fields.list(Holder::read), fields.list(Holder::read),
                fields.number(), fields.list(Holder::read));
    }
}
