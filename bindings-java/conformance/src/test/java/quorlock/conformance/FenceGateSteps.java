package quorlock.conformance;

import java.util.Set;
import org.jspecify.annotations.Nullable;
import quorlock.FenceGate;

/** The {@code gate} step. An actor's first one creates its gate. */
final class FenceGateSteps implements Step.Handler {
    private static final int DEFAULT_CAPACITY = 10_000;

    private @Nullable FenceGate gate;

    @Override
    public Set<String> verbs() {
        return Set.of("gate");
    }

    @Override
    public synchronized Object run(Step step) {
        String resource = step.arguments().next();
        long fence = Long.parseLong(step.arguments().next());
        if (gate == null) {
            gate = new FenceGate(step.arguments().integer("capacity").orElse(DEFAULT_CAPACITY));
        }
        gate.admit(resource, fence);
        return "ok";
    }
}
