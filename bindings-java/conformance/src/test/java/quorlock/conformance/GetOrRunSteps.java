package quorlock.conformance;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import quorlock.Lock;

/** The steps for {@code getOrRun}. All actors of a scenario share one instance, which is their store. */
final class GetOrRunSteps implements Step.Handler {
    private final Map<String, String> values = new ConcurrentHashMap<>();
    private final Map<String, Integer> reads = new ConcurrentHashMap<>();
    private final Map<String, Integer> makes = new ConcurrentHashMap<>();

    private static final class MakeFailed extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    @Override
    public Set<String> verbs() {
        return Set.of("get-or-run", "calls");
    }

    @Override
    public Object run(Step step) {
        String name = step.arguments().next();
        if (step.verb().equals("calls")) {
            return reads.getOrDefault(name, 0) + "," + makes.getOrDefault(name, 0);
        }
        try {
            return getOrRun(step, name);
        } catch (MakeFailed own) {
            return "failed";
        }
    }

    private String getOrRun(Step step, String name) {
        Arguments arguments = step.arguments();
        Lock lock = arguments.lockOptions(step.client().lock(name)).within(step.within().orElse(null));
        Optional<Lock> gate = arguments.string("after").map(step.client()::lock);
        String text = arguments.string("make").orElseThrow();
        boolean fails = arguments.flag("ends=fails");
        boolean stores = !arguments.flag("ends=unstored");
        Supplier<String> finish = () -> {
            if (fails) {
                throw new MakeFailed();
            }
            if (stores) {
                values.put(name, text);
            }
            return text;
        };
        return step.api().call(
                () -> lock.getOrRun(() -> read(name), _ -> {
                    makes.merge(name, 1, Integer::sum);
                    gate.ifPresent(it -> it.acquire().close());
                    return finish.get();
                }),
                () -> lock.getOrRunAsync(() -> completedFuture(read(name)), _ -> {
                    makes.merge(name, 1, Integer::sum);
                    CompletableFuture<Boolean> passed = gate.map(it -> it.callAsync(_ -> completedFuture(true))).orElse(completedFuture(true));
                    return passed.thenApply(_ -> finish.get());
                }));
    }

    /** A scenario may continue as soon as it sees the count, so that comes second. */
    private Optional<String> read(String name) {
        Optional<String> value = Optional.ofNullable(values.get(name));
        reads.merge(name, 1, Integer::sum);
        return value;
    }
}
