package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.net.URISyntaxException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import quorlock.Client;

/** A child JVM. Its errors are part of its output. */
final class Jvm implements AutoCloseable {
    static final String JAVA = Path.of(System.getProperty("java.home"), "bin", "java").toString();

    /** The packaged jar. */
    static final Path JAR = locationOf(Client.class);

    final Process process;
    private final StringBuilder output = new StringBuilder();

    Jvm(String java, List<String> arguments) throws IOException {
        List<String> command = new ArrayList<>(List.of(java, "--enable-native-access=ALL-UNNAMED", "-XX:+UseSerialGC"));
        command.addAll(arguments);
        process = new ProcessBuilder(command).redirectErrorStream(true).start();
        // A test's timeout cannot interrupt a read from the process.
        CompletableFuture.delayedExecutor(10, TimeUnit.MINUTES).execute(process::destroyForcibly);
    }

    /** Runs a class of this module, with only the jar beside it. */
    static Jvm run(List<String> options, Class<?> main, String... arguments) throws IOException {
        List<String> words = new ArrayList<>(options);
        words.addAll(List.of("-XX:TieredStopAtLevel=1", "-cp", JAR + File.pathSeparator + locationOf(main), main.getName()));
        words.addAll(List.of(arguments));
        return new Jvm(JAVA, words);
    }

    static Path locationOf(Class<?> type) {
        try {
            return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI());
        } catch (URISyntaxException error) {
            throw new AssertionError(error);
        }
    }

    /** Waits for a line that starts with {@code prefix}, and returns the rest of it. */
    String awaitLine(String prefix) throws IOException {
        BufferedReader reader = process.inputReader(StandardCharsets.UTF_8);
        for (String line = reader.readLine(); line != null; line = reader.readLine()) {
            output.append(line).append('\n');
            if (line.startsWith(prefix)) {
                return line.substring(prefix.length());
            }
        }
        throw new AssertionError("no line starts with \"" + prefix + "\":\n" + output);
    }

    /** Sends SIGTERM. Unlike {@code Process.destroy}, this keeps the output open. */
    void terminate() {
        process.toHandle().destroy();
    }

    /** Waits for the exit, checks that it has one of these statuses, and returns all output. */
    String awaitExit(int... statuses) throws InterruptedException {
        process.inputReader(StandardCharsets.UTF_8).lines().forEach(line -> output.append(line).append('\n'));
        int status = process.waitFor();
        assertTrue(Arrays.stream(statuses).anyMatch(expected -> expected == status), () -> "exit status " + status + ":\n" + output);
        return output.toString();
    }

    @Override
    public void close() {
        process.destroyForcibly();
    }
}
