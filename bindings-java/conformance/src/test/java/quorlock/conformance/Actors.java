package quorlock.conformance;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Supplier;
import quorlock.Client;
import quorlock.Lease;

/** The clients and leases of one scenario. It passes each actor's step to the handler of its verb. */
final class Actors implements AutoCloseable {
    private final Deployment deployment;
    private final Api api;
    private final Map<Character, Actor> actors = new HashMap<>();
    private final Map<String, Lease> leases = new ConcurrentHashMap<>();
    private final GetOrRunSteps getOrRun = new GetOrRunSteps();
    private final List<Client> clients = new ArrayList<>();
    /** Keeps replaced leases reachable, because a lease that is garbage-collected is no longer renewed. */
    private final Queue<Lease> granted = new ConcurrentLinkedQueue<>();

    private record Actor(Client client, List<Step.Handler> handlers) {}

    Actors(Deployment deployment, Api api) {
        this.deployment = deployment;
        this.api = api;
    }

    /** Runs a {@code client} line, whose words start with the actor. */
    Outcome createClient(List<String> words) {
        Arguments options = new Arguments(words);
        char name = options.next().charAt(0);
        return Outcome.of(options, () -> {
            actors.put(name, createActor(options));
            return "ok";
        });
    }

    private Actor createActor(Arguments options) {
        Client client = deployment.createClient(options);
        clients.add(client);
        return new Actor(client, List.of(new LockSteps(), new LeaseSteps(), new ClientSteps(), new ElectionSteps(), new RunOnceSteps(),
                new ScheduledSteps(), new RateLimitSteps(), new FenceGateSteps(), new AtomicSteps(), new TransactionSteps(deployment),
                new ReplaceSteps(deployment), getOrRun));
    }

    /** Returns the step's call, which any thread may run. This creates the actor's client if necessary. */
    Supplier<Outcome> prepare(List<String> words) {
        Arguments arguments = new Arguments(words);
        String slot = arguments.next();
        Actor actor = actors.computeIfAbsent(slot.charAt(0), name -> createActor(new Arguments(List.of())));
        Step step = new Step(slot, arguments.next(), arguments, actor.client(), api, leases);
        Step.Handler handler = actor.handlers().stream()
                .filter(candidate -> candidate.verbs().contains(step.verb()))
                .findFirst()
                .orElseThrow(() -> step.unknown(step.verb()));
        return () -> Outcome.of(arguments, () -> {
            Object value = handler.run(step);
            if (value instanceof Lease lease) {
                granted.add(lease);
                leases.put(slot, lease);
            }
            return value;
        });
    }

    @Override
    public void close() {
        clients.forEach(Client::close);
        granted.clear();
    }
}
