package quorlock.adapters;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import quorlock.testbed.Testbed;

class ManualTest {
    @Test
    void theSpringReferenceShowsTheTestedApplicationWithoutItsImports() throws IOException {
        Path example = Testbed.ROOT.resolve("bindings-java/adapter-tests/src/test/java/example");
        List<String> sources = new ArrayList<>();
        for (String file : List.of("Application.java", "Stock.java", "Orders.java", "Reports.java")) {
            String source = Files.readString(example.resolve(file));
            sources.add("// " + file + "\n" + source.substring(source.indexOf("\n@") + 1));
        }
        String page = Files.readString(Testbed.ROOT.resolve("docs/reference/spring.md"));
        Pattern block = Pattern.compile("```java[^\n]*\n(.*?)```", Pattern.DOTALL);
        assertEquals(sources, block.matcher(page).results().map(match -> match.group(1)).toList());
    }
}
