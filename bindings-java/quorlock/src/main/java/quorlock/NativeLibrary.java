package quorlock;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;
import java.util.stream.Stream;

/** Finds and loads the native library. */
final class NativeLibrary {
    /** The system property with the path of a library to use instead of the jar's. */
    static final String PROPERTY = "quorlock.library.path";

    private static final String FILE_NAME = System.mapLibraryName("quorlock_java");

    private NativeLibrary() {}

    static void load() {
        String configured = System.getProperty(PROPERTY, "").strip();
        if (configured.isEmpty()) {
            loadFromJar();
        } else {
            Path path = Path.of(configured).toAbsolutePath();
            loadFile(Files.isDirectory(path) ? path.resolve(FILE_NAME) : path);
        }
    }

    private static void loadFromJar() {
        String platform = platform();
        try (InputStream library = NativeLibrary.class.getResourceAsStream("native/" + platform + "/" + FILE_NAME)) {
            if (library == null) {
                throw new UnsatisfiedLinkError("this quorlock jar has no native library for " + platform + ": build "
                        + FILE_NAME + ", and set the system property " + PROPERTY + " to its path");
            }
            loadCopy(library);
        } catch (IOException error) {
            throw failure("cannot extract quorlock's native library", error);
        }
    }

    /** The JVM binds a file to one class loader, so any further one needs a copy. */
    @SuppressWarnings("restricted")
    private static void loadFile(Path path) {
        try {
            System.load(path.toString());
        } catch (UnsatisfiedLinkError first) {
            try (InputStream library = Files.newInputStream(path)) {
                loadCopy(library);
            } catch (IOException | UnsatisfiedLinkError second) {
                UnsatisfiedLinkError error = new UnsatisfiedLinkError("cannot load " + PROPERTY + "=" + path + ": " + first.getMessage());
                error.addSuppressed(second);
                throw error;
            }
        }
    }

    /** Only this user can write to the directory, so nobody can replace the file before it is loaded. */
    @SuppressWarnings("restricted")
    private static void loadCopy(InputStream library) throws IOException {
        Path directory = Files.createTempDirectory("quorlock").toAbsolutePath();
        Path copy = directory.resolve(FILE_NAME);
        try {
            Files.copy(library, copy);
            System.load(copy.toString());
        } catch (UnsatisfiedLinkError error) {
            throw failure("cannot load quorlock's native library", error);
        } finally {
            // Windows refuses to delete a loaded library.
            copy.toFile().delete();
            directory.toFile().delete();
        }
    }

    private static UnsatisfiedLinkError failure(String what, Throwable cause) {
        UnsatisfiedLinkError error = new UnsatisfiedLinkError(what + ": " + cause + ". If java.io.tmpdir is read-only or mounted with"
                + " noexec, extract " + FILE_NAME + " from the jar, and set the system property " + PROPERTY + " to its path");
        error.initCause(cause);
        return error;
    }

    /** Returns the library's folder in the jar, such as {@code linux-x86_64}, {@code linux-aarch64-musl} or {@code macos-aarch64}. */
    private static String platform() {
        String system = System.getProperty("os.name", "").toLowerCase(Locale.ROOT);
        String processor = System.getProperty("os.arch", "").replace("amd64", "x86_64").replace("arm64", "aarch64");
        if (system.startsWith("windows")) {
            return "windows-" + processor;
        }
        return system.startsWith("mac") ? "macos-" + processor : system + "-" + processor + (usesMusl() ? "-musl" : "");
    }

    private static boolean usesMusl() {
        try (Stream<String> mappings = Files.lines(Path.of("/proc/self/maps"), StandardCharsets.ISO_8859_1)) {
            return mappings.anyMatch(line -> line.contains("/ld-musl-"));
        } catch (IOException noProcFileSystem) {
            return false;
        }
    }
}
