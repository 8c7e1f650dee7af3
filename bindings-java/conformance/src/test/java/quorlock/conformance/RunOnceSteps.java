package quorlock.conformance;

import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import quorlock.RunOnce;

/** The steps for jobs that run once. */
final class RunOnceSteps implements Step.Handler {
    private final Map<String, RunOnce> jobs = new ConcurrentHashMap<>();

    @Override
    public Set<String> verbs() {
        return Set.of("begin", "finish", "result", "forget");
    }

    @Override
    public Object run(Step step) {
        String name = step.arguments().next();
        step.arguments().duration("keep").ifPresent(keep -> jobs.put(name, configure(step.client().runOnce(name, keep), step.arguments())));
        RunOnce job = jobs.get(name);
        Api api = step.api();
        return switch (step.verb()) {
            case "begin" -> {
                RunOnce.Begun begun = api.call(job::begin, job::beginAsync);
                yield begun instanceof RunOnce.Started started ? started.lease() : describe((RunOnce.Result) begun);
            }
            case "finish" -> {
                byte[] result = step.arguments().nextIfAny().map(text -> text.getBytes(StandardCharsets.UTF_8)).orElse(null);
                yield api.run(() -> job.finish(step.lease(), result), () -> job.finishAsync(step.lease(), result));
            }
            case "result" -> api.call(job::result, job::resultAsync).map(RunOnceSteps::describe).orElse("missing");
            case "forget" -> api.run(job::forget, job::forgetAsync);
            default -> throw step.unknown(step.verb());
        };
    }

    private static RunOnce configure(RunOnce plain, Arguments arguments) {
        RunOnce job = arguments.lockOptions(plain)
                .retryAfter(arguments.duration("retry_after").orElse(null))
                .atLeastFor(arguments.duration("at_least_for").orElse(null));
        return arguments.integer("max_attempts").map(job::maxAttempts).orElse(job);
    }

    private static String describe(RunOnce.Result result) {
        return "done," + result.text().orElse("none");
    }
}
