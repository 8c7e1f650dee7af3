package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** A quorlock-testbed process, which starts servers and injects faults. tests/src/README.md describes its protocol. */
final class Testbed implements AutoCloseable {
    /** The kernel kills a testbed when the thread that started it ends. This thread lasts as long as the JVM. */
    private static final ExecutorService LAUNCHER = Executors.newSingleThreadExecutor(Background::daemon);

    private final Process process;

    Testbed(String... arguments) {
        List<String> command = new ArrayList<>(List.of(arguments));
        command.add(0, System.getenv().getOrDefault("QUORLOCK_TESTBED", ScenarioFile.ROOT.resolve("target/ci/quorlock-testbed").toString()));
        ProcessBuilder builder = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT);
        process = Background.await(LAUNCHER.submit(builder::start));
    }

    /** Sends a command, and returns the whole reply, which starts with {@code ok} or {@code error}. */
    synchronized String send(String command) {
        try {
            process.outputWriter(StandardCharsets.UTF_8).append(command).append('\n').flush();
            return Objects.requireNonNull(process.inputReader(StandardCharsets.UTF_8).readLine(), "the testbed has exited");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Sends a command that must succeed, and returns its answer. */
    String ask(String command) {
        String reply = send(command);
        assertEquals("ok", Words.first(reply), reply);
        return Words.afterFirst(reply);
    }

    /** Stops the testbed and its servers. */
    @Override
    public void close() {
        try {
            process.getOutputStream().close();
            Background.await(process.onExit());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            process.destroyForcibly();
        }
    }
}
