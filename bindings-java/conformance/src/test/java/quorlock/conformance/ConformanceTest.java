package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicContainer.dynamicContainer;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.DynamicNode;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import quorlock.testbed.Testbed;

/**
 * Runs the scenarios that tests/conformance/README.md specifies.
 *
 * <p>The system property {@code scenarios} selects a subset. It is a regular expression that is searched for in {@code SUITE/SCENARIO}.
 */
final class ConformanceTest {
    private static final Pattern SELECTION = Pattern.compile(System.getProperty("scenarios", ""));
    private static final List<String> BACKENDS = List.of("postgresql", "etcd", "mysql", "zookeeper");

    /** The testbeds of the backends that are running. A database starts slowly, so its scenarios share one and run in order. */
    private final Map<String, Testbed> databases = new ConcurrentHashMap<>();

    private int selected;

    @TestFactory
    @Execution(ExecutionMode.CONCURRENT)
    List<DynamicNode> scenarios() throws IOException {
        Map<String, String> notOnACluster = ScenarioFile.exclusions("not_on_a_cluster.txt");
        Map<String, String> notOnBackends = ScenarioFile.exclusions("not_on_stores.txt");
        List<ScenarioFile> files = ScenarioFile.all();

        List<DynamicNode> suites = new ArrayList<>();
        for (String backend : BACKENDS) {
            suites.add(onBackend(backend, files.stream().filter(file -> !excludes(notOnBackends.get(file.name()), backend))));
        }
        suites.add(onRedis("blocking", files.stream(), Api.BLOCKING));
        suites.add(onRedis("async", files.stream(), Api.ASYNC));
        Predicate<ScenarioFile> fitsCluster = file -> file.lines().contains("servers 1") && !notOnACluster.containsKey(file.name());
        suites.add(onRedis("cluster", files.stream().filter(fitsCluster), Api.BLOCKING, "cluster"));
        assertTrue(selected > 0, "no scenario matches " + SELECTION);
        return suites;
    }

    private static boolean excludes(@Nullable String exclusion, String backend) {
        return exclusion != null && !Collections.disjoint(Words.commaSeparated(Words.first(exclusion)), List.of("all", backend));
    }

    private DynamicNode onRedis(String suite, Stream<ScenarioFile> files, Api api, String... testbedArguments) {
        return dynamicContainer(suite, tests(suite, files, file -> {
            try (Testbed testbed = new Testbed(testbedArguments)) {
                ScenarioRun.run(file, testbed, api);
            }
        }));
    }

    private DynamicNode onBackend(String backend, Stream<ScenarioFile> files) {
        Stream<DynamicTest> tests = tests(backend, files, file -> {
            Testbed testbed = databases.computeIfAbsent(backend, name -> new Testbed(name));
            testbed.ask("reset");
            ScenarioRun.run(file, testbed, Api.BLOCKING);
        }).onClose(() -> Optional.ofNullable(databases.remove(backend)).ifPresent(Testbed::close));
        return dynamicContainer(suite -> suite.displayName(backend).children(tests).childExecutionMode(ExecutionMode.SAME_THREAD));
    }

    private Stream<DynamicTest> tests(String suite, Stream<ScenarioFile> files, Consumer<ScenarioFile> run) {
        List<DynamicTest> tests = files.map(file -> test(suite, file, run))
                .filter(test -> SELECTION.matcher(test.getDisplayName()).find())
                .toList();
        selected += tests.size();
        return tests.stream();
    }

    /** Maven's summary shows only the numbers of a dynamic test, so a failure names its suite. */
    private static DynamicTest test(String suite, ScenarioFile file, Consumer<ScenarioFile> run) {
        return dynamicTest(suite + "/" + file.name(), () -> {
            try {
                run.accept(file);
            } catch (AssertionError | RuntimeException error) {
                throw new AssertionError(suite + ": " + error.getMessage(), error);
            }
        });
    }
}
