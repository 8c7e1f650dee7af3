package quorlock;

import java.time.Duration;
import java.util.List;

/**
 * A snapshot of a client's metrics. {@code waiting} and {@code holding} are gauges, and all other values only grow.
 *
 * @param waiting acquires in progress
 * @param holding leases that are held
 * @param attempts attempts to acquire a lock
 * @param acquired acquires that returned a lease
 * @param busy acquires that found the lock held, including those of {@link Lock#tryAcquire}
 * @param unavailable acquires that failed with {@link UnavailableException}
 * @param refused acquires that failed with {@link ServerRefusedException}
 * @param cancelled acquires that were cancelled, or whose client was closed
 * @param released leases that were released
 * @param abandoned leases without renewal that were garbage-collected without a release. Renewed ones stay in {@code holding}.
 * @param lost leases that were lost, by reason
 * @param waitTimes the durations of acquires, whatever their outcome
 * @param holdTimes how long leases were held, however they ended
 * @param servers the metrics of each server, in the order of the URLs
 */
public record Stats(
        long waiting,
        long holding,
        long attempts,
        long acquired,
        long busy,
        long unavailable,
        long refused,
        long cancelled,
        long released,
        long abandoned,
        Losses lost,
        Histogram waitTimes,
        Histogram holdTimes,
        List<Server> servers) {
    /**
     * The number of lost leases for each {@link LostReason}.
     *
     * @param expired leases that have expired
     * @param taken leases that were taken away
     * @param maxHold leases that were held for too long
     * @param closed leases whose client was closed
     */
    public record Losses(long expired, long taken, long maxHold, long closed) {
        private static Losses read(Fields fields) {
            return new Losses(fields.number(), fields.number(), fields.number(), fields.number());
        }
    }

    /**
     * A histogram of durations.
     *
     * @param bounds the inclusive upper bounds of all buckets but the last
     * @param counts the samples in each bucket, not cumulative
     * @param count the number of samples
     * @param sum the sum of all samples
     */
    public record Histogram(List<Duration> bounds, List<Long> counts, long count, Duration sum) {
        private static Histogram read(Fields fields) {
            return new Histogram(
                    fields.list(Fields::duration), fields.list(Fields::number), fields.number(), Duration.ofMillis(fields.number()));
        }
    }

    /**
     * The metrics of one server.
     *
     * @param address {@code host:port}, or the path of a Unix socket
     * @param calls requests made for calls, waits and renewals
     * @param failures requests that failed or were rejected
     */
    public record Server(String address, long calls, long failures) {
        private static Server read(Fields result) {
            Fields fields = result.fields();
            return new Server(fields.string(), fields.number(), fields.number());
        }
    }

    static Stats read(Fields result) {
        Fields fields = result.fields();
        return new Stats(fields.number(), fields.number(), fields.number(), fields.number(), fields.number(), fields.number(),
                fields.number(), fields.number(), fields.number(), fields.number(), Losses.read(fields.fields()),
                Histogram.read(fields.fields()), Histogram.read(fields.fields()), fields.list(Server::read));
    }
}
