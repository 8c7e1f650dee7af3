package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarOutputStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import quorlock.Client;
import quorlock.testbed.Testbed;

/** A Redis server needs a client certificate and a password, which are in a folder or in a jar. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class FilePropertiesTest {
    private final Testbed bed = new Testbed();
    private Path folder;
    private String url;

    @BeforeAll
    void start(@TempDir Path temporary) throws Exception {
        folder = temporary;
        String openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=locks -keyout key.pem -out cert.pem"
                + " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
        assertEquals(0, new ProcessBuilder(openssl.split(" ")).directory(folder.toFile()).start().waitFor());
        Files.writeString(folder.resolve("the password"), "hunter2\r\n");
        Files.writeString(folder.resolve("empty"), "\n");
        try (JarOutputStream jar = new JarOutputStream(Files.newOutputStream(folder.resolve("app.jar")))) {
            for (String name : List.of("key.pem", "cert.pem", "the password", "empty")) {
                jar.putNextEntry(new JarEntry(name));
                Files.copy(folder.resolve(name), jar);
            }
        }
        String plain = bed.ask("server --requirepass hunter2 --tls-cert-file @/cert.pem --tls-ca-cert-file @/cert.pem --tls-key-file @/key.pem"
                .replace("@", folder.toString()));
        // The server moves its own port to TLS, so the test needs no second one.
        int port = URI.create(plain).getPort();
        bed.ask("cmd 0 CONFIG SET port 0 tls-port " + port);
        url = "rediss://127.0.0.1:" + port;
    }

    @AfterAll
    void stop() {
        bed.close();
    }

    private ApplicationContextRunner withFilesAt(String prefix) {
        return Contexts.PLAIN.withPropertyValues("quorlock.url=" + url, "quorlock.ca-file=" + prefix + "cert.pem",
                "quorlock.client-cert=" + prefix + "cert.pem", "quorlock.client-key=" + prefix + "key.pem",
                "quorlock.password-file=" + prefix + "the password");
    }

    private URLClassLoader classPath(String entry) throws IOException {
        return new URLClassLoader(new URL[] {folder.resolve(entry).toUri().toURL()}, getClass().getClassLoader());
    }

    private static void assertLocks(ApplicationContextRunner runner) {
        runner.run(context -> assertTrue(context.getBean(Client.class).lock("job").acquire().release()));
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "file:", "file://"})
    void aFileHasAPathOrAUrl(String scheme) {
        assertLocks(withFilesAt(scheme + folder + "/"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "app.jar"})
    void aFileCanBeOnTheClassPath(String entry) throws IOException {
        try (URLClassLoader loader = classPath(entry)) {
            ApplicationContextRunner runner = withFilesAt("classpath:").withClassLoader(loader);
            assertLocks(runner);
            assertFalse(Contexts.assertFails(runner.withPropertyValues("quorlock.password=other"), "password").contains("hunter2"));
        }
    }

    @Test
    void anEmptyPasswordInAJarIsRefused() throws IOException {
        try (URLClassLoader loader = classPath("app.jar")) {
            Contexts.assertFails(withFilesAt("classpath:").withClassLoader(loader).withPropertyValues("quorlock.password-file=classpath:empty"), "is empty");
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"classpath:missing/", "file:missing/"})
    void aMissingFileIsNamed(String prefix) {
        Contexts.assertFails(withFilesAt(prefix), "quorlock.ca-file = \"" + prefix + "cert.pem\": cannot be read");
    }
}
