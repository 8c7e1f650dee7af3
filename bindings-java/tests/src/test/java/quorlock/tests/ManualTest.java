package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.io.TempDir;
import quorlock.testbed.Manual;
import quorlock.testbed.Testbed;

@Tag("slow")
class ManualTest extends ServerTest {
    private static final int KILLED_BY_SIGTERM = 143;

    @TempDir
    Path folder;

    @TestFactory
    Stream<DynamicTest> everyExampleRunsAndLeavesNothingLocked() throws IOException {
        List<String> examples = Manual.blocks("java", Manual.text());
        assertFalse(examples.isEmpty());
        return examples.stream().map(source -> DynamicTest.dynamicTest(className(source), () -> {
            Path file = Files.writeString(folder.resolve(className(source) + ".java"), source.replace("redis://localhost", url));
            try (Jvm jvm = new Jvm(Jvm.JAVA, List.of("-XX:TieredStopAtLevel=1", "-cp", Jvm.JAR.toString(), file.toString()))) {
                // After SIGTERM, the hook and the end of main race to end the JVM.
                String output = jvm.awaitExit(source.contains("\"kill\"") ? new int[] {0, KILLED_BY_SIGTERM} : new int[] {0});
                assertFalse(output.isBlank() || output.contains("Exception"), output);
            }
            assertEquals(List.of(), client.names(""));
        }));
    }

    private static String className(String source) {
        return Pattern.compile("public class (\\w+)").matcher(source).results().findFirst().orElseThrow().group(1);
    }

    @Test
    void aMavenProjectOutsideTheCheckoutRunsTheReadmesExample() throws Exception {
        String readme = Files.readString(Testbed.ROOT.resolve("README.md"));
        String source = Manual.blocks("java", readme).get(0).replace("redis://localhost", url);
        Files.writeString(Files.createDirectories(folder.resolve("src/main/java")).resolve("Orders.java"), source);
        // The manual may name the group of the published jars. `make jar` always installs the group quorlock.
        String dependency = Manual.block("xml", "<artifactId>quorlock</artifactId>")
                .replaceFirst("<groupId>.+</groupId>", "<groupId>quorlock</groupId>");
        Files.writeString(folder.resolve("pom.xml"), """
                <project>
                  <modelVersion>4.0.0</modelVersion>
                  <groupId>shop</groupId>
                  <artifactId>orders</artifactId>
                  <version>1</version>
                  <properties><maven.compiler.release>25</maven.compiler.release></properties>
                  <dependencies>%s</dependencies>
                </project>
                """.formatted(dependency));
        Process maven = new ProcessBuilder("mvn", "--batch-mode", "--quiet", "-Dmdep.outputFile=classpath",
                        "org.apache.maven.plugins:maven-compiler-plugin:3.16.0:compile",
                        "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath")
                .directory(folder.toFile()).redirectErrorStream(true).start();
        String log = new String(maven.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, maven.waitFor(), log);

        String classPath = Files.readString(folder.resolve("classpath"));
        assertEquals(Jvm.JAR.toString(), classPath, "the jar has no dependencies");
        try (Jvm jvm = new Jvm(Jvm.JAVA, List.of("-cp", classPath + File.pathSeparator + folder.resolve("target/classes"), "Orders"))) {
            assertTrue(jvm.awaitExit(0).startsWith("lock acquired, fencing token "));
        }
    }
}
