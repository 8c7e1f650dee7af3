package quorlock;

import java.time.Duration;

/**
 * The calls of {@code take} and {@code acquire} on all of a client's rate limits.
 * All counters except {@code waiting} only increase.
 *
 * @param allowed calls that got their tokens
 * @param denied calls that were denied, or whose tokens would not be due within their wait
 * @param unavailable calls that failed because the servers were unavailable
 * @param refused calls that the servers rejected permanently
 * @param cancelled calls that were cancelled, or ended by closing the client
 * @param waiting calls of {@code acquire} in progress
 * @param waited the total duration of the completed calls of {@code acquire}
 */
public record RateLimitStats(long allowed, long denied, long unavailable, long refused, long cancelled, long waiting, Duration waited) {
    static RateLimitStats read(Fields result) {
        Fields fields = result.fields();
        return new RateLimitStats(fields.number(), fields.number(), fields.number(), fields.number(), fields.number(), fields.number(),
                Duration.ofMillis(fields.number()));
    }
}
