package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.UUID;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import quorlock.spring.boot.QuorlockAutoConfiguration;

/** Starts small applications, which have only the starter's auto-configuration. */
final class Contexts {
    static final ApplicationContextRunner PLAIN = new ApplicationContextRunner()
            .withPropertyValues("quorlock.ttl=5m", "quorlock.server-timeout=1m") // A busy machine must not fail a test.
            .withConfiguration(AutoConfigurations.of(QuorlockAutoConfiguration.class));

    private Contexts() {}

    static ApplicationContextRunner inMemory() {
        return PLAIN.withPropertyValues("quorlock.url=memory://" + UUID.randomUUID());
    }

    /** Returns the messages of the failure and its causes. */
    static String assertFails(ApplicationContextRunner runner, String expected) {
        StringBuilder messages = new StringBuilder();
        runner.run(context -> {
            for (Throwable error = context.getStartupFailure(); error != null; error = error.getCause()) {
                messages.append(error.getMessage()).append('\n');
            }
        });
        assertContains(messages.toString(), expected);
        return messages.toString();
    }

    static void assertContains(String text, String expected) {
        assertTrue(text.contains(expected), () -> "expected \"" + expected + "\" in: " + text);
    }
}
