package quorlock.conformance;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import quorlock.Reply;

/** Reads and writes Redis values as scenarios spell them. */
final class Values {
    private static final Pattern ESCAPE = Pattern.compile("\\\\x([0-9a-f]{2})");

    private Values() {}

    static byte[] bytes(String word) {
        String oneCharPerByte = new String(word.getBytes(StandardCharsets.UTF_8), StandardCharsets.ISO_8859_1);
        return ESCAPE.matcher(oneCharPerByte)
                .replaceAll(escape -> Matcher.quoteReplacement(Character.toString(Integer.parseInt(escape.group(1), 16))))
                .getBytes(StandardCharsets.ISO_8859_1);
    }

    static byte @Nullable [] bytesOrAbsent(String word) {
        return word.equals("none") ? null : bytes(word);
    }

    static Object[] all(List<String> words) {
        return words.stream().map(Values::bytes).toArray();
    }

    static String show(Reply reply) {
        return switch (reply.type()) {
            case NIL -> "none";
            case INTEGER -> ":" + reply.integer();
            case STRING -> show(reply.bytes());
            case ARRAY -> reply.list().stream().map(Values::show).collect(Collectors.joining(",", "[", "]"));
        };
    }

    private static String show(byte[] bytes) {
        StringBuilder text = new StringBuilder();
        for (byte each : bytes) {
            text.append(each > ' ' && each < 0x7f && each != '\\' ? Character.toString(each) : "\\x%02x".formatted(each));
        }
        return text.toString();
    }
}
