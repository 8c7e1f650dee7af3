package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import quorlock.CancelledException;
import quorlock.ClosedException;
import quorlock.ConflictException;
import quorlock.InternalException;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.QuorlockException;
import quorlock.ServerRefusedException;
import quorlock.StaleFenceException;
import quorlock.UnavailableException;

/** Checks the outcome of an actor's step against the text after its arrow. */
final class Expectation {
    private static final Pattern PART = Pattern.compile("(\\w+[=>])(.*)");
    private static final Pattern UNDERSCORE = Pattern.compile("_([a-z])");
    private static final Map<String, Class<? extends QuorlockException>> ERRORS = Map.of(
            "busy", LockBusyException.class,
            "lost", LockLostException.class,
            "unavailable", UnavailableException.class,
            "refused", ServerRefusedException.class,
            "invalid", InvalidArgumentException.class,
            "closed", ClosedException.class,
            "stale", StaleFenceException.class,
            "conflict", ConflictException.class,
            "internal", InternalException.class,
            "cancelled", CancelledException.class);

    private final Outcome outcome;
    private final Variables variables;

    Expectation(Outcome outcome, Variables variables) {
        this.outcome = outcome;
        this.variables = variables;
    }

    void check(String expectation) {
        List<String> words = Words.split(variables.substitute(expectation));
        if (words.isEmpty()) {
            assertNotEquals("none", outcome.success());
        } else if (words.get(0).equals("store")) {
            variables.set(words.get(1), assertInstanceOf(String.class, outcome.success()));
        } else if (outcome.value() instanceof Step.Fence) {
            words.forEach(this::checkPart);
        } else {
            checkResult(words.get(0));
            words.subList(1, words.size()).forEach(this::checkPart);
        }
    }

    private void checkResult(String expected) {
        if (outcome.error() != null && ERRORS.containsKey(expected)) {
            assertInstanceOf(ERRORS.get(expected), outcome.error(), outcome.error().getMessage());
        } else if (outcome.success() instanceof Duration duration) {
            assertInRange(expected, duration.toMillis());
        } else {
            assertEquals(expected, outcome.value() instanceof Lease ? "held" : outcome.value().toString());
        }
    }

    private void checkPart(String part) {
        Matcher matcher = PART.matcher(part);
        assertTrue(matcher.matches(), () -> "expected " + part + ", but the result was " + outcome.value());
        String expected = matcher.group(2);
        switch (matcher.group(1)) {
            case "fence=" -> {
                String fence = Long.toString(outcome.fence());
                assertEquals(expected.matches("\\d+") ? expected : variables.getOrSet(expected, fence), fence);
            }
            case "fence>" -> {
                long earlier = Long.parseLong(variables.get(expected));
                assertTrue(outcome.fence() > earlier, outcome.fence() + " is not above " + earlier);
            }
            case "in=" -> assertInRange(expected, outcome.elapsed().toMillis());
            case "attempts=" -> assertEquals(Integer.parseInt(expected), outcome.attempts());
            default -> checkErrorPart(matcher.group(1), expected, outcome.failure());
        }
    }

    private static void checkErrorPart(String part, String expected, QuorlockException error) {
        String message = error.getMessage();
        switch (part) {
            case "text=" -> assertTrue(spellings(expected).anyMatch(message::contains), message);
            case "hides=" -> assertFalse(everythingShown(error).contains(expected), everythingShown(error));
            case "outcome=" -> assertEquals(Optional.of(expected), error.outcome().map(it -> Words.of(it).replace('_', ' ')), message);
            case "servers=" -> assertEquals(Integer.parseInt(expected), error.servers().size(), message);
            case "cause=" -> assertTrue(error.servers().stream().anyMatch(it -> it.cause().contains(expected)), error.servers().toString());
            default -> throw new IllegalArgumentException("unknown part: " + part);
        }
    }

    /** Java's messages spell {@code max_hold} as {@code maxHold}. A scenario may name only its second word. */
    private static Stream<String> spellings(String text) {
        return Stream.of(text, camelCase(text), camelCase("max_" + text));
    }

    private static String camelCase(String text) {
        return UNDERSCORE.matcher(text).replaceAll(match -> match.group(1).toUpperCase(Locale.ROOT));
    }

    private static String everythingShown(QuorlockException error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        return List.of(trace, error.lockName(), error.label(), error.servers()).toString();
    }

    static void assertInRange(String range, long actual) {
        String[] ends = range.split("\\.\\.", 2);
        assertTrue(Long.parseLong(ends[0]) <= actual && actual <= Long.parseLong(ends[1]), actual + " is not in " + range);
    }
}
