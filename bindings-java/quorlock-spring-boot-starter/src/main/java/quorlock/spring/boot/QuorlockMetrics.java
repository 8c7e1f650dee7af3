package quorlock.spring.boot;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.FunctionTimer;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.ToDoubleFunction;
import java.util.stream.IntStream;
import quorlock.Client;
import quorlock.RateLimitStats;
import quorlock.Stats;

/** Publishes a client's statistics to Micrometer. In Prometheus, the names are those of {@link Client#prometheus}. */
public class QuorlockMetrics implements MeterBinder {
    private final Client client;

    /** Creates the meters of {@code client}. Reading them makes no network call. */
    public QuorlockMetrics(Client client) {
        this.client = client;
    }

    @Override
    public void bindTo(MeterRegistry registry) {
        Meters<Stats> locks = new Meters<>(registry, client, Client::stats);
        locks.gauge("waiting", "Acquires in progress", Stats::waiting);
        locks.gauge("holding", "Leases that are held", Stats::holding);
        locks.counter("attempts", "Attempts to acquire a lock", Tags.empty(), Stats::attempts);
        locks.counter("released", "Leases that were released", Tags.empty(), Stats::released);
        locks.counter("abandoned", "Leases that were left to their TTL without a release", Tags.empty(), Stats::abandoned);
        locks.counters("acquires", "Acquires that have ended", "outcome", Map.of(
                "acquired", Stats::acquired,
                "busy", Stats::busy,
                "unavailable", Stats::unavailable,
                "refused", Stats::refused,
                "cancelled", Stats::cancelled));
        locks.counters("lost", "Leases that were lost", "reason", Map.of(
                "expired", stats -> stats.lost().expired(),
                "taken", stats -> stats.lost().taken(),
                "max_hold", stats -> stats.lost().maxHold(),
                "closed", stats -> stats.lost().closed()));
        locks.timer("wait", "The durations of acquires", Stats::waitTimes);
        locks.timer("hold", "How long leases were held", Stats::holdTimes);
        IntStream.range(0, client.addresses().size()).forEach(i -> {
            Tags server = Tags.of("server", client.addresses().get(i));
            locks.counter("server.calls", "Requests", server, stats -> stats.servers().get(i).calls());
            locks.counter("server.failures", "Requests that failed", server, stats -> stats.servers().get(i).failures());
        });

        Meters<RateLimitStats> limits = new Meters<>(registry, client, Client::rateLimitStats);
        limits.gauge("rate.limit.waiting", "Waits for tokens in progress", RateLimitStats::waiting);
        limits.counter("rate.limit.waited.seconds", "The time of the waits for tokens", Tags.empty(), it -> it.waited().toMillis() / 1e3);
        limits.counters("rate.limit.calls", "Calls of rate limits", "outcome", Map.of(
                "allowed", RateLimitStats::allowed,
                "denied", RateLimitStats::denied,
                "unavailable", RateLimitStats::unavailable,
                "refused", RateLimitStats::refused,
                "cancelled", RateLimitStats::cancelled));
    }

    /** Registers meters that read from a snapshot of type {@code S}. */
    private record Meters<S>(MeterRegistry registry, Client client, Function<Client, S> snapshot) {
        void gauge(String name, String description, ToDoubleFunction<S> value) {
            Gauge.builder("quorlock." + name, client, it -> value.applyAsDouble(snapshot.apply(it))).description(description).register(registry);
        }

        void counter(String name, String description, Tags tags, ToDoubleFunction<S> value) {
            FunctionCounter.builder("quorlock." + name, client, it -> value.applyAsDouble(snapshot.apply(it)))
                    .description(description).tags(tags).register(registry);
        }

        void counters(String name, String description, String tag, Map<String, ToDoubleFunction<S>> values) {
            values.forEach((tagValue, value) -> counter(name, description, Tags.of(tag, tagValue), value));
        }

        void timer(String name, String description, Function<S, Stats.Histogram> value) {
            Function<Client, Stats.Histogram> times = snapshot.andThen(value);
            FunctionTimer.builder("quorlock." + name, client, it -> times.apply(it).count(), it -> (double) times.apply(it).sum().toMillis(),
                    TimeUnit.MILLISECONDS).description(description).register(registry);
        }
    }
}
