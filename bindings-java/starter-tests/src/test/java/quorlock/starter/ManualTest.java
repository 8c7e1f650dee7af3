package quorlock.starter;

import java.io.IOException;
import java.nio.file.Files;
import org.junit.jupiter.api.Test;
import quorlock.testbed.Testbed;

class ManualTest {
    @Test
    void theSpringPageShowsTheTestedService() throws IOException {
        String source = Files.readString(Testbed.ROOT.resolve("bindings-java/starter-tests/src/test/java/shop/Stock.java"));
        String service = source.substring(source.indexOf("@Service")).replace("${shop.wait:5s}", "5s");
        Contexts.assertContains(Files.readString(Testbed.ROOT.resolve("docs/frameworks/spring.md")), service);
    }

    @Test
    void theSpringPageShowsTheExamplesLookups() throws IOException {
        String page = Files.readString(Testbed.ROOT.resolve("docs/frameworks/spring.md"));
        String source = Files.readString(Testbed.ROOT.resolve("examples/shop/src/main/java/shop/Checkout.java")).replace("\n        ", "\n");
        String[] parts = page.substring(page.indexOf("## Entities from before"), page.indexOf("## Properties")).split("```(java fragment)?", -1);
        Contexts.assertContains(source, parts[1]);
        Contexts.assertContains(source, parts[3]);
    }
}
