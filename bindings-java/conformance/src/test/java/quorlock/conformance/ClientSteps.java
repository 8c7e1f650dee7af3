package quorlock.conformance;

import java.time.Duration;
import java.util.List;
import java.util.Set;
import quorlock.Client;
import quorlock.Holder;
import quorlock.LockInfo;
import quorlock.Semaphore;
import quorlock.ServerStatus;

/** The steps that inspect or administer locks, or use the client itself. */
final class ClientSteps implements Step.Handler {
    @Override
    public Set<String> verbs() {
        return Set.of("inspect", "break", "adopt", "holders", "available", "ping", "close");
    }

    @Override
    public Object run(Step step) {
        Client client = step.client();
        Api api = step.api();
        Arguments arguments = step.arguments();
        return switch (step.verb()) {
            case "inspect" -> inspect(step);
            case "break" -> {
                String name = arguments.next();
                yield new Step.Fence(api.call(() -> client.breakLock(name), () -> client.breakLockAsync(name)));
            }
            case "adopt" -> {
                String export = arguments.next();
                yield api.call(() -> client.adopt(export), () -> client.adoptAsync(export));
            }
            case "holders" -> {
                Semaphore semaphore = semaphore(step);
                List<Holder> holders = api.call(semaphore::holders, semaphore::holdersAsync);
                List<String> labels = holders.stream().map(holder -> holder.label().orElse("none")).sorted().toList();
                yield labels.isEmpty() ? "nobody" : String.join(",", labels);
            }
            case "available" -> {
                Semaphore semaphore = semaphore(step);
                yield api.call(semaphore::available, semaphore::availableAsync);
            }
            case "ping" -> {
                Duration timeout = arguments.duration("timeout").orElse(null);
                List<ServerStatus> servers = api.call(() -> client.ping(timeout), () -> client.pingAsync(timeout));
                yield "up=" + servers.stream().filter(ServerStatus::up).count();
            }
            case "close" -> {
                Duration drain = arguments.duration("drain").orElse(Duration.ZERO);
                yield api.run(() -> client.close(drain), () -> client.closeAsync(drain));
            }
            default -> throw step.unknown(step.verb());
        };
    }

    private static Object inspect(Step step) {
        String name = step.arguments().next();
        String field = step.arguments().next();
        LockInfo lock = step.api().call(() -> step.client().inspect(name), () -> step.client().inspectAsync(name));
        return switch (field) {
            case "held" -> lock.held();
            case "remaining" -> lock.remaining();
            case "waiters" -> lock.waiters();
            case "fence" -> fence(lock);
            case "language" -> lock.holder().flatMap(Holder::language).isPresent() ? "known" : "none";
            case "label" -> label(lock);
            default -> throw step.unknown(field);
        };
    }

    static Object fence(LockInfo lock) {
        return lock.fence().isPresent() ? new Step.Fence(lock.fence().getAsLong()) : "none";
    }

    static String label(LockInfo lock) {
        return lock.holder().flatMap(Holder::label).orElse("none");
    }

    private static Semaphore semaphore(Step step) {
        return step.client().semaphore(step.arguments().next(), step.arguments().integer("permits").orElseThrow());
    }
}
