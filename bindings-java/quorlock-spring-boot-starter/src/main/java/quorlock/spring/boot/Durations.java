package quorlock.spring.boot;

import java.lang.reflect.RecordComponent;
import java.time.Duration;
import java.util.Locale;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.util.Assert;

/** Parses durations. A number without a unit is refused, because Spring Boot would take it as milliseconds. */
final class Durations {
    private Durations() {}

    /** Returns null for a blank value. Throws {@link IllegalArgumentException}. */
    static @Nullable Duration parse(String name, String value) {
        String text = value.replaceAll("\\s", "");
        try {
            Duration parsed = text.isEmpty() ? null : DurationStyle.detectAndParse(text);
            Assert.isTrue(parsed == null || parsed.isZero() || !(parsed.isNegative() || text.matches(".*\\d")), "not a duration");
            return parsed;
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException(name + " = \"" + value + "\": must be a duration with a unit, such as 500ms or 5s", error);
        }
    }

    /** Checks the durations of a properties record. */
    static void checkProperties(Binder binder, String prefix, Class<?> properties) {
        for (RecordComponent component : properties.getRecordComponents()) {
            String name = prefix + "." + component.getName().replaceAll("[A-Z]", "-$0").toLowerCase(Locale.ROOT);
            if (component.getType().isRecord()) {
                checkProperties(binder, name, component.getType());
            } else if (component.getType() == Duration.class) {
                binder.bind(name, String.class).ifBound(value -> parse(name, value));
            }
        }
    }
}
