package quorlock.adapters;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import quorlock.testbed.Manual;
import quorlock.testbed.Testbed;

class ManualTest {
    @Test
    void theSpringReferenceShowsTheTestedApplicationWithoutItsImports() throws IOException {
        Path example = Testbed.ROOT.resolve("bindings-java/adapter-tests/src/test/java/example");
        for (String file : List.of("Application.java", "Stock.java", "Orders.java", "Reports.java")) {
            String source = Files.readString(example.resolve(file));
            String firstLine = "// " + file + "\n";
            assertEquals(firstLine + source.substring(source.indexOf("\n@") + 1), Manual.block("java.*", firstLine));
        }
    }
}
