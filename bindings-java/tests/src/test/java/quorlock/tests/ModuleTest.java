package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import quorlock.locks.QuorlockReentrantLock;

@Tag("slow")
class ModuleTest {
    @Test
    void jlinkBuildsAnImageWithOnlyTheBaseModuleThatTakesALock(@TempDir Path folder) throws Exception {
        Path descriptor = Files.writeString(folder.resolve("module-info.java"), "module shop { requires quorlock.locks; }");
        Path main = Files.writeString(Files.createDirectory(folder.resolve("shop")).resolve("Main.java"), """
                package shop;
                public class Main {
                    public static void main(String[] args) throws Exception {
                        try (quorlock.Client client = quorlock.Client.create("memory://shop")) {
                            var lock = new quorlock.locks.QuorlockReentrantLock(client, "stock");
                            System.out.println(lock.tryLock() + " " + ModuleLayer.boot().modules().size());
                            client.breakLock("stock");
                            // After its interrupt, an election looks for an SQLException, whose module is absent.
                            client.election("leader").ttl(java.time.Duration.ofSeconds(3)).run(term -> {
                                if (client.stats().acquired() == 2) {
                                    client.breakLock("leader");
                                    new java.util.concurrent.CountDownLatch(1).await();
                                }
                            });
                        }
                    }
                }
                """);
        String jars = Jvm.JAR + File.pathSeparator + Jvm.locationOf(QuorlockReentrantLock.class);
        Path classes = folder.resolve("classes");
        run("javac", "-p", jars, "-d", classes, descriptor, main);
        run("jlink", "-p", jars + File.pathSeparator + classes, "--add-modules", "shop", "--output", folder.resolve("image"));
        try (Jvm jvm = new Jvm(folder.resolve("image/bin/java").toString(), List.of("-m", "shop/shop.Main"))) {
            assertEquals("4", jvm.awaitLine("true "));
            String output = jvm.awaitExit(0);
            assertFalse(output.contains("Error"), output);
        }
    }

    private static void run(String tool, Object... arguments) {
        String[] words = Stream.of(arguments).map(Object::toString).toArray(String[]::new);
        assertEquals(0, ToolProvider.findFirst(tool).orElseThrow().run(System.out, System.err, words));
    }
}
