package quorlock.conformance;

import java.util.List;
import java.util.Locale;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Splits the lines of a scenario into words. */
final class Words {
    private static final Pattern QUOTED = Pattern.compile("\"((?:[^\"\\\\]|\\\\.)*+)\"(?:\\*(\\d+))?");
    private static final Pattern WORD = Pattern.compile("(?:" + QUOTED.pattern() + "|[^\\s\"])++");

    private Words() {}

    /** Returns the words, with quotes, escapes and repetitions resolved. */
    static List<String> split(String text) {
        return WORD.matcher(text).results().map(word -> QUOTED.matcher(word.group()).replaceAll(Words::unquote)).toList();
    }

    private static String unquote(MatchResult quoted) {
        int times = quoted.group(2) == null ? 1 : Integer.parseInt(quoted.group(2));
        return Matcher.quoteReplacement(quoted.group(1).replaceAll("\\\\(.)", "$1").repeat(times));
    }

    static String first(String text) {
        return text.strip().split(" +", 2)[0];
    }

    /** Returns the text after the first word, verbatim. */
    static String afterFirst(String text) {
        return text.strip().substring(first(text).length()).strip();
    }

    static List<String> commaSeparated(String word) {
        return List.of(word.split(",", -1));
    }

    /** Spells a constant as a scenario does, such as {@code max_hold}. */
    static String of(Enum<?> constant) {
        return constant.name().toLowerCase(Locale.ROOT);
    }
}
