package quorlock.conformance;

import java.time.Duration;
import java.util.Set;
import quorlock.Client;
import quorlock.Decision;
import quorlock.Rate;
import quorlock.RateLimit;

/** The {@code rate} step. */
final class RateLimitSteps implements Step.Handler {
    @Override
    public Set<String> verbs() {
        return Set.of("rate");
    }

    @Override
    public Object run(Step step) {
        Arguments arguments = step.arguments();
        String operation = arguments.next();
        String name = arguments.next();
        long n = arguments.number("n").orElse(1L);
        Duration wait = arguments.duration("wait").orElse(null);
        RateLimit limit = limit(step.client(), name, arguments);
        Api api = step.api();
        return switch (operation) {
            case "take" -> describe(api.call(() -> limit.take(n), () -> limit.takeAsync(n)));
            case "acquire" -> describe(api.call(() -> limit.acquire(n, wait), () -> limit.acquireAsync(n, wait)));
            case "peek" -> describe(api.call(limit::peek, limit::peekAsync));
            case "reset" -> api.run(limit::reset, limit::resetAsync);
            case "give-back" -> api.run(() -> limit.giveBack(n), () -> limit.giveBackAsync(n));
            default -> throw step.unknown(operation);
        };
    }

    private static RateLimit limit(Client client, String name, Arguments arguments) {
        Duration per = arguments.duration("per").orElseThrow();
        Rate rate = Rate.of(arguments.number("limit").orElseThrow(), per);
        rate = arguments.number("burst").map(rate::burst).orElse(rate);
        rate = arguments.number("batch").map(rate::batch).orElse(rate);
        RateLimit limit = client.rateLimit(name, arguments.onOff("strict").orElse(false) ? rate.strict() : rate);
        return arguments.string("plus")
                .map(other -> other.split(":", 2))
                .map(other -> client.rateLimit(other[0], Rate.of(Long.parseLong(other[1]), per)))
                .map(other -> limit.plus(other, arguments.number("each").orElse(1L)))
                .orElse(limit);
    }

    private static String describe(Decision decision) {
        return (decision.allowed() ? "allowed," : "refused,") + decision.remaining();
    }
}
