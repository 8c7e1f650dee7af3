package quorlock.starter;

import java.io.IOException;
import java.nio.file.Files;
import org.junit.jupiter.api.Test;
import quorlock.testbed.Manual;
import quorlock.testbed.Testbed;

class ManualTest {
    @Test
    void theSpringPageShowsTheTestedService() throws IOException {
        String source = Files.readString(Testbed.ROOT.resolve("bindings-java/starter-tests/src/test/java/shop/Stock.java"));
        String service = source.substring(source.indexOf("@Service")).replace("${shop.wait:5s}", "5s");
        Contexts.assertContains(Manual.text(), service);
    }

    @Test
    void theSpringPageShowsTheExamplesLookups() throws IOException {
        String source = Files.readString(Testbed.ROOT.resolve("examples/shop/src/main/java/shop/Checkout.java")).replace("\n        ", "\n");
        Contexts.assertContains(source, "\n" + Manual.block("java fragment", "coupons.existsById"));
        Contexts.assertContains(source, "\n" + Manual.block("java fragment", "coupons.findById"));
    }
}
