package quorlock.conformance;

import java.io.IOException;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import quorlock.testbed.Testbed;

/** A file in tests/conformance. {@code name} has no extension. */
record ScenarioFile(String name, List<String> lines) {
    private static final Path FOLDER = Testbed.ROOT.resolve("tests/conformance");
    private static final String EXTENSION = ".scenario";

    static List<ScenarioFile> all() throws IOException {
        List<ScenarioFile> files = new ArrayList<>();
        try (DirectoryStream<Path> paths = Files.newDirectoryStream(FOLDER, "*" + EXTENSION)) {
            for (Path path : paths) {
                files.add(new ScenarioFile(path.getFileName().toString().replace(EXTENSION, ""), Files.readAllLines(path)));
            }
        }
        files.sort(Comparator.comparing(ScenarioFile::name));
        return files;
    }

    /** Reads a list such as not_on_stores.txt, and maps each scenario's name to the rest of its line. */
    static Map<String, String> exclusions(String list) throws IOException {
        return Files.readAllLines(FOLDER.resolve(list)).stream()
                .filter(ScenarioFile::hasContent)
                .collect(Collectors.toMap(Words::first, Words::afterFirst));
    }

    static boolean hasContent(String line) {
        return !line.isBlank() && !line.startsWith("#");
    }
}
