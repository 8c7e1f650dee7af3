package quorlock.conformance;

import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The variables of one scenario. */
final class Variables {
    private static final Pattern REFERENCE = Pattern.compile("\\$([A-Z][A-Z0-9]*)");

    private final Map<String, String> values = new ConcurrentHashMap<>();

    /** Replaces each {@code $VAR} that has a value. */
    String substitute(String text) {
        return REFERENCE.matcher(text).replaceAll(match -> Matcher.quoteReplacement(values.getOrDefault(match.group(1), match.group())));
    }

    void set(String name, String value) {
        values.put(name, value);
    }

    String get(String name) {
        return Objects.requireNonNull(values.get(name), name + " has no value");
    }

    /** Returns the variable's value, after setting it to {@code value} if it had none. */
    String getOrSet(String name, String value) {
        return values.computeIfAbsent(name, unset -> value);
    }
}
