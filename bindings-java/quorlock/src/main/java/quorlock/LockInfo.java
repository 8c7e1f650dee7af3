package quorlock;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * A snapshot of a lock on the servers, for monitoring and debugging. It may be outdated by the time you read it.
 *
 * @param held whether the lock is held
 * @param remaining the time until it expires unless it is renewed, or zero if it is free
 * @param holder its holder, unless it is free
 * @param waiters the number of queued waiters from all processes
 * @param fence the holder's fencing token, or the largest one issued if the lock is free
 */
public record LockInfo(boolean held, Duration remaining, Optional<Holder> holder, long waiters, OptionalLong fence) {
    static LockInfo read(Fields result) {
        Fields fields = result.fields();
        return new LockInfo(fields.bool(), fields.duration(), fields.optional(Holder::read), fields.number(), fields.optionalNumber());
    }

    static Optional<LockInfo> readOptional(Fields result) {
        return result.optional(LockInfo::read);
    }
}
