package quorlock;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Converts the arguments of a Redis command to strings and byte arrays. */
final class Words {
    private Words() {}

    static Object of(String parameter, @Nullable Object word) {
        return convert(word, () -> parameter);
    }

    private static Object convert(@Nullable Object word, Supplier<String> parameter) {
        if (word instanceof byte[] bytes) {
            // The source of a replacement may reuse its array before the batch is sent.
            return bytes.clone();
        }
        if (word instanceof String || word instanceof Number) {
            return word.toString();
        }
        throw Errors.invalid(parameter.get(), describe(word), "must be a String, a byte[] or a Number");
    }

    static List<Object> all(String parameter, @Nullable Object @Nullable [] words) {
        List<Object> converted = new ArrayList<>();
        for (Object word : Errors.notNull(parameter, words)) {
            converted.add(convert(word, () -> parameter + "[" + converted.size() + "]"));
        }
        return converted;
    }

    /** Shows only the class, because a value may be a secret. */
    static String describe(@Nullable Object value) {
        return value == null ? "null" : "an instance of " + value.getClass().getName();
    }
}
