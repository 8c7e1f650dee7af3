package quorlock;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Reads the values of a native result in order. */
final class Fields {
    private final @Nullable Object[] values;
    private int index;

    /** The thread that has waited for this result, or null if it completes a future. */
    final @Nullable Thread caller;

    Fields(@Nullable Object list, @Nullable Thread caller) {
        this.values = (Object[]) present(list);
        this.caller = caller;
    }

    private static Object present(@Nullable Object value) {
        if (value == null) {
            throw new InternalException("a value is missing in a result of the native library");
        }
        return value;
    }

    boolean hasNext() {
        return index < values.length;
    }

    @Nullable Object next() {
        return values[index++];
    }

    boolean bool() {
        return (Boolean) present(next());
    }

    long number() {
        return (Long) present(next());
    }

    /** Reads the number of a new native object. */
    long id() {
        return ((Wire.NewObject) present(next())).id();
    }

    int integer() {
        return (int) Math.min(number(), Integer.MAX_VALUE);
    }

    String string() {
        return (String) present(next());
    }

    byte[] bytes() {
        return (byte[]) present(next());
    }

    Duration duration() {
        return Duration.ofNanos(number());
    }

    Instant instant() {
        return Instant.ofEpochMilli(number());
    }

    /** Reads a name such as {@code max_hold} or {@code not applied}. */
    <T extends Enum<T>> T constant(Class<T> type) {
        return Enum.valueOf(type, string().toUpperCase(Locale.ROOT).replace(' ', '_'));
    }

    /** Reads a nested list. */
    Fields fields() {
        return new Fields(next(), caller);
    }

    <T> Optional<T> optional(Function<Fields, T> read) {
        if (values[index] == null) {
            index++;
            return Optional.empty();
        }
        return Optional.of(read.apply(this));
    }

    OptionalLong optionalNumber() {
        return next() instanceof Long number ? OptionalLong.of(number) : OptionalLong.empty();
    }

    <T> List<T> list(Function<Fields, T> read) {
        List<T> list = new ArrayList<>();
        for (Fields items = fields(); items.hasNext(); ) {
            list.add(read.apply(items));
        }
        return List.copyOf(list);
    }
}
