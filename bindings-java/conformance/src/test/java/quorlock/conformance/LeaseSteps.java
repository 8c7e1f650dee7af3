package quorlock.conformance;

import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import quorlock.Lease;
import quorlock.LostReason;

/** The steps that use the lease in an actor's slot. */
final class LeaseSteps implements Step.Handler {
    @Override
    public Set<String> verbs() {
        return Set.of("release", "extend", "confirm", "ensure", "held", "remaining", "fence", "name", "names", "downgrade", "lost",
                "await-lost", "await-wanted", "export");
    }

    @Override
    public Object run(Step step) {
        Lease lease = step.lease();
        Api api = step.api();
        return switch (step.verb()) {
            case "release" -> api.call(lease::release, lease::releaseAsync);
            case "extend" -> {
                Duration ttl = step.arguments().duration("ttl").orElse(null);
                yield api.call(() -> lease.extend(ttl), () -> lease.extendAsync(ttl));
            }
            case "confirm" -> api.run(lease::confirm, lease::confirmAsync);
            case "ensure" -> {
                lease.ensureHeld();
                yield "ok";
            }
            case "held" -> lease.held();
            case "remaining" -> lease.remaining();
            case "fence" -> new Step.Fence(lease.fence());
            case "name" -> lease.name();
            case "names" -> String.join(",", lease.names());
            case "downgrade" -> api.call(lease::downgrade, lease::downgradeAsync);
            case "lost" -> describe(lease.lostReason());
            case "await-lost" -> {
                long ms = Long.parseLong(step.arguments().next());
                yield describe(api.call(() -> lease.awaitLost(Duration.ofMillis(ms)),
                        () -> lease.lost().thenApply(Optional::of).completeOnTimeout(Optional.empty(), ms, TimeUnit.MILLISECONDS)));
            }
            case "await-wanted" -> {
                long ms = Long.parseLong(step.arguments().next());
                yield api.call(() -> lease.awaitWanted(Duration.ofMillis(ms)),
                        () -> lease.wanted().thenApply(_ -> true).completeOnTimeout(false, ms, TimeUnit.MILLISECONDS));
            }
            case "export" -> api.call(lease::export, lease::exportAsync);
            default -> throw step.unknown(step.verb());
        };
    }

    private static String describe(Optional<LostReason> reason) {
        return reason.map(Words::of).orElse("none");
    }
}
