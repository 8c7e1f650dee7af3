package quorlock;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * The reply to a Redis command or script: nil, an integer, a string or an array. A map is an array of keys and values in turn.
 *
 * <p>A method that expects another type throws {@link IllegalStateException}.
 */
public final class Reply {
    private final @Nullable Object value;

    /** The types of replies. */
    public enum Type {
        /** No value, as for a missing key. */
        NIL,
        /** A 64-bit integer. */
        INTEGER,
        /** Text or binary data. */
        STRING,
        /** A list of replies. */
        ARRAY
    }

    private Reply(@Nullable Object value) {
        this.value = value;
    }

    static Reply read(Fields fields) {
        return new Reply(fields.next());
    }

    /** Returns the reply's type. */
    public Type type() {
        if (value == null) {
            return Type.NIL;
        }
        if (value instanceof Long) {
            return Type.INTEGER;
        }
        return value instanceof byte[] ? Type.STRING : Type.ARRAY;
    }

    /** Returns an integer. */
    public long integer() {
        return as(Long.class, Type.INTEGER);
    }

    /** Returns a copy of a string's bytes. */
    public byte[] bytes() {
        return as(byte[].class, Type.STRING).clone();
    }

    /** Returns a string, decoded as UTF-8. */
    public String text() {
        return new String(as(byte[].class, Type.STRING), StandardCharsets.UTF_8);
    }

    /** Returns an array's elements. */
    public List<Reply> list() {
        return Arrays.stream(as(Object[].class, Type.ARRAY)).map(Reply::new).toList();
    }

    private <T> T as(Class<T> representation, Type expected) {
        if (value == null || type() != expected) {
            throw new IllegalStateException("the reply is " + type() + ", not " + expected);
        }
        return representation.cast(value);
    }

    /** Shows only the type, because a value may be a secret. */
    @Override
    public String toString() {
        return "Reply[" + type() + "]";
    }
}
