package example;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;

/** See work.py. */
public class Work {
    private static void log(long fence, String what) {
        try {
            Files.writeString(Path.of("journal"), System.getenv("INSTANCE") + " " + fence + " " + what + "\n", StandardOpenOption.APPEND);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static boolean step(long fence) throws InterruptedException {
        log(fence, "step");
        Thread.sleep(25);
        boolean finished = Files.exists(Path.of("finish"));
        if (finished) {
            log(fence, "done");
        }
        return !finished;
    }
}
