package quorlock.conformance;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Set;
import quorlock.Atomic;

/** The atomic updates that are one call. */
final class AtomicSteps implements Step.Handler {
    @Override
    public Set<String> verbs() {
        return Set.of("cas", "decrement", "increment", "transfer", "eval", "fenced_get", "fenced_set", "fenced_update");
    }

    @Override
    public Object run(Step step) {
        Atomic atomic = step.client().atomic();
        Arguments arguments = step.arguments();
        Api api = step.api();
        String key = arguments.next();
        Duration ttl = arguments.duration("ttl").orElse(null);
        return switch (step.verb()) {
            case "cas" -> {
                byte[] expected = Values.bytesOrAbsent(arguments.next());
                byte[] value = Values.bytesOrAbsent(arguments.next());
                yield api.call(
                        () -> atomic.compareAndSet(key, expected, value, ttl), () -> atomic.compareAndSetAsync(key, expected, value, ttl));
            }
            case "transfer" -> {
                String to = arguments.next();
                long amount = Long.parseLong(arguments.next());
                yield api.call(() -> atomic.transfer(key, to, amount), () -> atomic.transferAsync(key, to, amount))
                        .map(balances -> balances.from() + "," + balances.to()).orElse("none");
            }
            case "eval" -> {
                List<String> keys = Words.commaSeparated(key);
                String script = arguments.next();
                Object[] args = Values.all(arguments.rest());
                yield Values.show(api.call(() -> atomic.eval(keys, script, args), () -> atomic.evalAsync(keys, script, args)));
            }
            case "fenced_get" -> {
                long fence = Long.parseLong(arguments.next());
                yield api.call(() -> atomic.fencedGet(key, fence), () -> atomic.fencedGetAsync(key, fence)).map(Values::show).orElse("none");
            }
            case "fenced_set" -> {
                byte[] value = Values.bytes(arguments.next());
                long fence = Long.parseLong(arguments.next());
                yield api.run(() -> atomic.fencedSet(key, value, fence, ttl), () -> atomic.fencedSetAsync(key, value, fence, ttl));
            }
            case "fenced_update" -> {
                List<String> keys = Words.commaSeparated(key);
                long fence = Long.parseLong(arguments.next());
                String script = arguments.next();
                Object[] args = Values.all(arguments.rest());
                yield Values.show(api.call(
                        () -> atomic.fencedUpdate(keys, fence, script, args), () -> atomic.fencedUpdateAsync(keys, fence, script, args)));
            }
            default -> {
                long n = Long.parseLong(arguments.next());
                OptionalLong value = step.verb().equals("decrement") ? decrement(step, key, n, ttl) : increment(step, key, n, ttl);
                yield value.isPresent() ? value.getAsLong() : "none";
            }
        };
    }

    private static OptionalLong decrement(Step step, String key, long n, Duration ttl) {
        Atomic atomic = step.client().atomic();
        long floor = step.arguments().number("floor").orElse(0L);
        Optional<Long> start = step.arguments().number("start");
        if (start.isEmpty()) {
            return step.api().call(() -> atomic.decrementIfAtLeast(key, n, floor), () -> atomic.decrementIfAtLeastAsync(key, n, floor));
        }
        return step.api().call(() -> atomic.decrementIfAtLeast(key, n, floor, start.get(), ttl),
                () -> atomic.decrementIfAtLeastAsync(key, n, floor, start.get(), ttl));
    }

    private static OptionalLong increment(Step step, String key, long n, Duration ttl) {
        Atomic atomic = step.client().atomic();
        long ceiling = Long.parseLong(step.arguments().next());
        Optional<Long> start = step.arguments().number("start");
        if (start.isEmpty()) {
            return step.api().call(() -> atomic.incrementIfAtMost(key, n, ceiling), () -> atomic.incrementIfAtMostAsync(key, n, ceiling));
        }
        return step.api().call(() -> atomic.incrementIfAtMost(key, n, ceiling, start.get(), ttl),
                () -> atomic.incrementIfAtMostAsync(key, n, ceiling, start.get(), ttl));
    }
}
