package quorlock.conformance;

import java.time.Instant;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import quorlock.Client;
import quorlock.JobRecord;
import quorlock.JobRun;
import quorlock.ScheduledJob;
import quorlock.ScheduledJobBuilder;
import quorlock.Skip;

/** The steps for scheduled jobs. */
final class ScheduledSteps implements Step.Handler {
    private static final Pattern CURRENT_OUTCOME = Pattern.compile("outcome=\"(\\w+)\"} 1$", Pattern.MULTILINE);

    private final Map<String, JobRun> runs = new ConcurrentHashMap<>();

    @Override
    public Set<String> verbs() {
        return Set.of("tick", "ticks", "succeed", "fail", "record", "metrics", "forget-ticks");
    }

    @Override
    public Object run(Step step) {
        String name = step.arguments().next();
        Client client = step.client();
        Api api = step.api();
        JobRun run = runs.get(name);
        return switch (step.verb()) {
            case "tick" -> begin(job(step, name), api);
            case "ticks" -> seconds(run.tick()) + "," + run.lastTick().map(ScheduledSteps::seconds).orElse("none") + "," + run.attempt();
            case "succeed" -> api.run(run::succeed, run::succeedAsync);
            case "fail" -> {
                Exception error = new Exception("the scenario fails this run");
                yield api.run(() -> run.fail(error), () -> run.failAsync(error));
            }
            case "record" -> describe(api.call(() -> client.jobRecord(name), () -> client.jobRecordAsync(name)));
            case "metrics" -> {
                String metrics = api.call(() -> client.jobMetrics(List.of(name)), () -> client.jobMetricsAsync(List.of(name)));
                yield CURRENT_OUTCOME.matcher(metrics).results().map(match -> match.group(1)).findFirst().orElse("none");
            }
            case "forget-ticks" -> {
                ScheduledJob job = job(step, name);
                yield api.run(job::forget, job::forgetAsync);
            }
            default -> throw step.unknown(step.verb());
        };
    }

    private Object begin(ScheduledJob job, Api api) {
        ScheduledJob.Begun begun = api.call(job::begin, job::beginAsync);
        if (begun instanceof JobRun run) {
            runs.put(job.name(), run);
            return run.lease();
        }
        return "skipped," + Words.of(((Skip) begun).reason());
    }

    private static ScheduledJob job(Step step, String name) {
        Arguments arguments = step.arguments();
        Optional<Instant> time = arguments.number("at").map(Instant::ofEpochSecond);
        ScheduledJobBuilder builder = arguments.lockOptions(step.client().scheduled(name))
                .every(arguments.duration("every").orElse(null))
                .cron(arguments.string("cron").orElse(null))
                .tz(arguments.string("tz").orElse(null))
                .overlap(arguments.string("overlap").map(word -> ScheduledJob.Overlap.valueOf(word.toUpperCase(Locale.ROOT))).orElse(null))
                .retryAfter(arguments.duration("retry_after").orElse(null));
        ScheduledJob job = arguments.integer("max_attempts").map(builder::maxAttempts).orElse(builder).build();
        job = arguments.string("again").isPresent() ? job.again() : job;
        return time.map(job::at).orElse(job).within(step.within().orElse(null));
    }

    private static String describe(JobRecord record) {
        return record.lastSuccess().map(run -> seconds(run.tick())).orElse("none") + ","
                + record.lastAttempt().map(run -> seconds(run.tick()) + "/" + run.attempt() + "/" + Words.of(run.outcome())).orElse("none");
    }

    private static String seconds(Instant tick) {
        return Long.toString(tick.getEpochSecond());
    }
}
