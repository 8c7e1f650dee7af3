package quorlock.testbed;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** A quorlock-testbed process, which starts servers and injects faults. tests/testbed/README.md describes its protocol. */
public final class Testbed implements AutoCloseable {
    /** The checkout. */
    public static final Path ROOT = Path.of(System.getProperty("quorlock.root")).normalize();

    /** The kernel kills a testbed when the thread that started it ends. This thread lasts as long as the JVM. */
    private static final Executor LAUNCHER = Executors.newSingleThreadExecutor(task -> {
        Thread thread = new Thread(task, "testbed-launcher");
        thread.setDaemon(true);
        return thread;
    });

    private final Process process;

    public Testbed(String... arguments) {
        List<String> command = new ArrayList<>(List.of(arguments));
        command.add(0, System.getenv().getOrDefault("QUORLOCK_TESTBED", ROOT.resolve("target/ci/quorlock-testbed").toString()));
        process = CompletableFuture.supplyAsync(() -> start(command), LAUNCHER).join();
    }

    private static Process start(List<String> command) {
        try {
            return new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Sends a command, and returns the whole reply, which starts with {@code ok} or {@code error}. */
    public synchronized String send(String command) {
        try {
            process.outputWriter(StandardCharsets.UTF_8).append(command).append('\n').flush();
            return Objects.requireNonNull(process.inputReader(StandardCharsets.UTF_8).readLine(), "the testbed has exited");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Sends a command that must succeed, and returns its answer. */
    public String ask(String command) {
        String reply = send(command);
        if (!reply.startsWith("ok")) {
            throw new AssertionError(command + ": " + reply);
        }
        return reply.substring("ok".length()).strip();
    }

    /** Returns whether the first server has a holder for this lock. */
    public boolean isHeld(String name) {
        return Boolean.parseBoolean(ask("is-held 0 lock:{" + name + "}"));
    }

    /** Waits until this lock has exactly {@code count} waiters on the first server. */
    public void awaitWaiters(String name, int count) {
        Await.until(name + " has " + count + " waiters", () -> Integer.parseInt(ask("waiters 0 lock:{" + name + "}")) == count);
    }

    /** Stops the testbed and its servers. */
    @Override
    public void close() {
        try {
            process.getOutputStream().close();
            process.onExit().orTimeout(1, TimeUnit.MINUTES).join();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            process.destroyForcibly();
        }
    }
}
