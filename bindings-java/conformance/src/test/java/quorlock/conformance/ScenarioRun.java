package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.regex.Pattern;
import quorlock.testbed.Testbed;

/**
 * Runs the lines of one scenario in order.
 *
 * <p>All steps except background jobs run on one thread, which therefore owns the leases of blocking calls.
 */
final class ScenarioRun {
    private static final Pattern ACTOR = Pattern.compile("[a-z](\\.\\d+)?");
    private static final long POLL_INTERVAL_MS = 10;

    private final Variables variables = new Variables();
    private final Map<String, Future<Outcome>> jobs = new HashMap<>();
    private final Deployment deployment;
    private final Actors actors;
    private volatile String position = "";

    private ScenarioRun(Testbed testbed, Api api) {
        deployment = new Deployment(testbed, variables);
        actors = new Actors(deployment, api);
    }

    /** Runs the scenario on a new thread. That bounds its duration, and keeps the interrupts of lost leases away from JUnit's pool. */
    static void run(ScenarioFile file, Testbed testbed, Api api) {
        ScenarioRun run = new ScenarioRun(testbed, api);
        Future<Object> done = Background.start(Executors.callable(() -> run.runLines(file)));
        Background.await(done, () -> run.position);
    }

    private void runLines(ScenarioFile file) {
        try (actors) {
            for (int i = 0; i < file.lines().size(); i++) {
                String line = file.lines().get(i);
                position = "%s.scenario:%d: %s".formatted(file.name(), i + 1, line);
                try {
                    runLine(line);
                } catch (AssertionError | RuntimeException | InterruptedException error) {
                    Object result = error instanceof AssertionError ? error.getMessage() : error;
                    throw new AssertionError(position + ": " + result, error);
                }
            }
            position = file.name() + ".scenario: closing the clients";
            assertEquals(Set.of(), jobs.keySet(), file.name() + ".scenario: jobs that were not joined");
        }
    }

    private void runLine(String line) throws InterruptedException {
        if (!ScenarioFile.hasContent(line)) {
            return;
        }
        String[] sides = line.split(" -> ", 2);
        String command = sides[0].strip();
        String expectation = sides.length > 1 ? sides[1].strip() : "";
        String rest = Words.afterFirst(command);
        switch (Words.first(command)) {
            case "client" -> check(actors.createClient(words(rest)), expectation);
            case "&" -> jobs.put(Words.first(rest), Background.start(actors.prepare(words(Words.afterFirst(rest)))::get));
            case "join" -> check(Background.await(jobs.remove(rest)), expectation);
            case "running" -> assertFalse(jobs.get(rest).isDone(), () -> "the job has ended: " + Background.await(jobs.get(rest)));
            case "pause" -> Thread.sleep(Long.parseLong(rest));
            case "until" -> repeatStep(Duration.ofMillis(Long.parseLong(Words.first(rest))), Words.afterFirst(rest), expectation);
            default -> runStep(command, expectation);
        }
    }

    private void repeatStep(Duration timeout, String command, String expectation) throws InterruptedException {
        long start = System.nanoTime();
        while (true) {
            try {
                runStep(command, expectation);
                return;
            } catch (AssertionError notYet) {
                if (System.nanoTime() - start > timeout.toNanos()) {
                    throw notYet;
                }
            }
            Thread.sleep(POLL_INTERVAL_MS);
        }
    }

    private void runStep(String command, String expectation) {
        if (ACTOR.matcher(Words.first(command)).matches()) {
            check(actors.prepare(words(command)).get(), expectation);
        } else {
            deployment.runStep(command, expectation);
        }
    }

    private List<String> words(String text) {
        return Words.split(variables.substitute(text));
    }

    private void check(Outcome outcome, String expectation) {
        new Expectation(outcome, variables).check(expectation);
    }
}
