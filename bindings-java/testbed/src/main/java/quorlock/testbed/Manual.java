package quorlock.testbed;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Finds the manual's code blocks on whichever page they are, as tests/manual/pages.py does for Python. */
public final class Manual {
    private static final Pattern BLOCK = Pattern.compile("^```([^\n]*)\n(.*?)^```$", Pattern.DOTALL | Pattern.MULTILINE);

    private Manual() {}

    /** Returns all pages under docs/ as one string. */
    public static String text() throws IOException {
        StringBuilder text = new StringBuilder();
        try (Stream<Path> files = Files.walk(Testbed.ROOT.resolve("docs"))) {
            for (Path page : files.filter(file -> file.toString().endsWith(".md")).sorted().toList()) {
                text.append(Files.readString(page)).append('\n');
            }
        }
        return text.toString();
    }

    /** Returns the code of each block in the text whose whole info string matches the regular expression. */
    public static List<String> blocks(String info, String text) {
        return BLOCK.matcher(text).results().filter(it -> it.group(1).matches(info)).map(it -> it.group(2)).toList();
    }

    /** Returns the only block of the manual that has this info string and contains the phrase. */
    public static String block(String info, String phrase) throws IOException {
        List<String> found = blocks(info, text()).stream().filter(code -> code.contains(phrase)).toList();
        if (found.size() != 1) {
            throw new AssertionError("the manual has " + found.size() + " blocks with " + phrase);
        }
        return found.getFirst();
    }
}
