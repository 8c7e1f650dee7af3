package quorlock;

import java.util.Collection;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Cuts an oversized argument to just over the core's limit, so that the core refuses it without a copy of the whole. */
final class Limits {
    private static final long NAME_BYTES;
    private static final long NAMES;

    static {
        Fields limits = Native.call("limits").fields();
        NAME_BYTES = limits.number();
        NAMES = limits.number();
    }

    private Limits() {}

    /** For a name, a prefix or a label, none of which may be longer than a name. */
    static @Nullable String cut(@Nullable String text) {
        // A code point has at most two chars, and at least one byte.
        return text == null || text.length() <= 2 * NAME_BYTES ? text : text.substring(0, text.offsetByCodePoints(0, (int) NAME_BYTES + 1));
    }

    /** Also copies the names, which the caller may change. The native library reports a null list or element. */
    static @Nullable List<@Nullable String> cut(@Nullable Collection<String> names) {
        return names == null ? null : names.stream().limit(NAMES + 1).<@Nullable String>map(Limits::cut).toList();
    }
}
