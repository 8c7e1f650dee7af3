package quorlock;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import org.jspecify.annotations.Nullable;

/** Encodes the values that cross to and from the native library. {@code value.rs} is the other side. */
final class Wire {
    private static final byte NULL = 0;
    private static final byte BOOLEAN = 1;
    private static final byte LONG = 2;
    private static final byte DOUBLE = 3;
    private static final byte STRING = 4;
    private static final byte BYTES = 5;
    private static final byte LIST = 6;
    private static final byte MALFORMED_STRING = 7;
    private static final byte HANDLE = 8;

    /** The number of a new native object, which no {@link Handle} owns yet. */
    record NewObject(long id) {}

    private ByteBuffer output = ByteBuffer.allocate(192);

    private Wire() {}

    /** Encodes {@code values} as one list. An array among them contributes its elements, and a collection becomes a nested list. */
    static byte[] encode(@Nullable Object[] values) {
        Wire wire = new Wire();
        wire.output.put(LIST).putInt(0);
        int count = wire.writeAll(values);
        return wire.output.putInt(1, count).array();
    }

    private int writeAll(@Nullable Object[] values) {
        int count = 0;
        for (Object value : values) {
            if (value instanceof Object[] nested) {
                count += writeAll(nested);
            } else {
                write(value);
                count++;
            }
        }
        return count;
    }

    @SuppressWarnings("IfChainToSwitch") // A switch on types generates a class at its first use, which delays the first lock.
    private void write(@Nullable Object value) {
        if (value == null) {
            reserve(0).put(NULL);
        } else if (value instanceof Boolean flag) {
            reserve(0).put(BOOLEAN).put((byte) (flag ? 1 : 0));
        } else if (value instanceof Double number) {
            reserve(0).put(DOUBLE).putDouble(number);
        } else if (value instanceof Number number) {
            reserve(0).put(LONG).putLong(number.longValue());
        } else if (value instanceof Handle handle) {
            write(handle.id);
        } else if (value instanceof String text) {
            writeBytes(isWellFormed(text) ? STRING : MALFORMED_STRING, text.getBytes(StandardCharsets.UTF_8));
        } else if (value instanceof byte[] bytes) {
            writeBytes(BYTES, bytes);
        } else if (value instanceof Duration duration) {
            write(duration.toSeconds() * 1e3 + duration.toNanosPart() / 1e6);
        } else if (value instanceof Instant time) {
            write(time.getEpochSecond() * 1e3 + Math.floorDiv(time.getNano(), 1_000_000));
        } else {
            Collection<?> items = (Collection<?>) value;
            reserve(0).put(LIST).putInt(items.size());
            items.forEach(this::write);
        }
    }

    private static boolean isWellFormed(String text) {
        for (int i = 0; i < text.length(); i++) {
            if (Character.isSurrogate(text.charAt(i))) {
                if (!Character.isSupplementaryCodePoint(text.codePointAt(i))) {
                    return false;
                }
                i++;
            }
        }
        return true;
    }

    private void writeBytes(byte tag, byte[] bytes) {
        reserve(bytes.length).put(tag).putInt(bytes.length).put(bytes);
    }

    /** Makes room for a tag, a number and {@code bytes} more. */
    private ByteBuffer reserve(int bytes) {
        int needed = 1 + Long.BYTES + bytes;
        if (output.remaining() < needed) {
            output = ByteBuffer.allocate(2 * output.capacity() + needed).put(output.flip());
        }
        return output;
    }

    /** Decodes one value. A list becomes an array. */
    static @Nullable Object decode(byte[] input) {
        return decode(ByteBuffer.wrap(input));
    }

    private static @Nullable Object decode(ByteBuffer input) {
        byte tag = input.get();
        return switch (tag) {
            case NULL -> null;
            case BOOLEAN -> input.get() != 0;
            case LONG -> input.getLong();
            case HANDLE -> new NewObject(input.getLong());
            case STRING -> new String(readBytes(input), StandardCharsets.UTF_8);
            case BYTES -> readBytes(input);
            case LIST -> {
                @Nullable Object[] items = new Object[input.getInt()];
                for (int i = 0; i < items.length; i++) {
                    items[i] = decode(input);
                }
                yield items;
            }
            default -> throw new InternalException("unexpected tag " + tag + " from the native library");
        };
    }

    private static byte[] readBytes(ByteBuffer input) {
        byte[] bytes = new byte[input.getInt()];
        input.get(bytes);
        return bytes;
    }
}
