package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.jar.JarFile;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import quorlock.Client;
import quorlock.Lease;

@Tag("slow")
class NativeLibraryTest extends ServerTest {
    /** Runs in a class loader of its own. It holds a lock until it is closed. */
    public static final class Application implements AutoCloseable {
        /** This makes the class loader refer to the client, as a singleton does. */
        static final List<Client> CLIENTS = new ArrayList<>();

        private final Client client;
        private final Optional<Lease> lease;

        public Application(String url) {
            client = Client.create(url);
            CLIENTS.add(client);
            lease = client.lock("job").tryAcquire();
            System.out.println("acquired " + lease.isPresent());
        }

        @Override
        public void close() {
            lease.ifPresent(Lease::close);
            client.close();
        }
    }

    /** Deploys two applications, and then replaces the first. */
    static final class Server {
        private Server() {}

        public static void main(String[] args) throws Exception {
            AutoCloseable first = deploy(args);
            AutoCloseable second = deploy(args);
            WeakReference<ClassLoader> loader = new WeakReference<>(first.getClass().getClassLoader());
            first.close();
            first = null;
            while (!loader.refersTo(null)) {
                System.gc();
                Thread.sleep(100);
            }
            deploy(args).close();
            second.close();
        }

        private static AutoCloseable deploy(String[] args) throws Exception {
            URL[] path = {Path.of(args[1]).toUri().toURL(), Path.of(args[2]).toUri().toURL()};
            ClassLoader loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader());
            return (AutoCloseable) loader.loadClass(args[3]).getConstructor(String.class).newInstance(args[0]);
        }
    }

    @TempDir
    Path folder;

    private Jvm server(String... options) throws IOException {
        String classes = Jvm.locationOf(Application.class).toString();
        return Jvm.run(List.of(options), Server.class, url, Jvm.JAR.toString(), classes, Application.class.getName());
    }

    private Path extractLibrary() throws IOException {
        try (JarFile jar = new JarFile(Jvm.JAR.toFile())) {
            var entry = jar.stream().filter(it -> it.getName().endsWith("quorlock_java.so")).findFirst().orElseThrow();
            Path library = folder.resolve("copy.so");
            Files.copy(jar.getInputStream(entry), library);
            return library;
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void classLoadersExcludeEachOtherAndCanBeUnloaded(boolean setsProperty) throws Exception {
        Path temporary = Files.createDirectory(folder.resolve("tmp"));
        try (Jvm jvm = server("-Djava.io.tmpdir=" + temporary, "-Dquorlock.library.path=" + (setsProperty ? extractLibrary() : ""))) {
            assertEquals("acquired true\nacquired false\nacquired true\n", jvm.awaitExit(0));
        }
        assertEquals(List.of(), List.of(temporary.toFile().list()));
    }

    @Test
    void anUnusableTemporaryFolderNamesTheProperty() throws Exception {
        String missing = "-Djava.io.tmpdir=" + folder.resolve("missing");
        try (Jvm jvm = server(missing)) {
            assertTrue(jvm.awaitExit(1).contains("set the system property quorlock.library.path"));
        }
        try (Jvm jvm = server(missing, "-Dquorlock.library.path=" + extractLibrary())) {
            assertEquals("true", jvm.awaitLine("acquired "));
        }
    }

    @Test
    void aWrongPropertyIsNotIgnored() throws Exception {
        try (Jvm jvm = server("-Dquorlock.library.path=/no/such/library.so")) {
            assertTrue(jvm.awaitExit(1).contains("cannot load quorlock.library.path=/no/such/library.so"));
        }
    }
}
