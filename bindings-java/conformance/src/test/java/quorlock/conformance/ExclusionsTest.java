package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Keeps tests/conformance/not_in_java.txt up to date. */
final class ExclusionsTest {
    private static final Pattern ATOMIC_UPDATE = Pattern.compile(
            "(& \\S+ +|until \\d+ +)?[a-z](\\.\\d+)? +(cas|decrement|increment|transfer|transaction|replace|fenced_set|fenced_update) ");

    @Test
    void listsExactlyTheScenariosWithAtomicUpdates() throws IOException {
        List<String> withAtomicUpdates = ScenarioFile.all().stream()
                .filter(file -> file.lines().stream().anyMatch(line -> ATOMIC_UPDATE.matcher(line).lookingAt()))
                .map(ScenarioFile::name)
                .toList();
        Map<String, String> reasons = ScenarioFile.exclusions("not_in_java.txt");

        assertEquals(withAtomicUpdates, reasons.keySet().stream().sorted().toList());
        reasons.forEach((name, reason) -> assertFalse(reason.isEmpty(), name + " has no reason"));
    }
}
