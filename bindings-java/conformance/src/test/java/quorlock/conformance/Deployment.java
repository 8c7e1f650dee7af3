package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import quorlock.Client;
import quorlock.ClientBuilder;
import quorlock.Credentials;
import quorlock.testbed.Testbed;

/** The servers and proxies of one scenario. It runs the testbed steps, and creates the clients. */
final class Deployment {
    private final Testbed testbed;
    private final Variables variables;
    private final List<String> proxies = new ArrayList<>();
    private List<String> servers = List.of();

    Deployment(Testbed testbed, Variables variables) {
        this.testbed = testbed;
        this.variables = variables;
    }

    void runStep(String command, String expectation) {
        String expected = variables.substitute(expectation);
        if (expected.startsWith("error ")) {
            String reply = testbed.send(variables.substitute(command));
            assertTrue(reply.startsWith("error") && reply.contains(Words.afterFirst(expected)), reply);
            return;
        }
        String answer = testbed.ask(variables.substitute(command));
        switch (Words.first(command)) {
            case "servers", "sentinels", "cluster" -> servers = Words.split(answer);
            case "proxy" -> proxies.add(answer);
            default -> {}
        }
        if (expected.matches("\\d+\\.\\.\\d+")) {
            assertTrue(answer.matches("\\d+"), answer);
            Expectation.assertInRange(expected, Long.parseLong(answer));
        } else if (expected.startsWith("store ")) {
            variables.set(Words.afterFirst(expected), answer);
        } else if (!expected.isEmpty()) {
            assertEquals(expected, answer);
        }
    }

    Client createClient(Arguments options) {
        ClientBuilder builder = Client.builder(urls(options));
        options.duration("ttl").ifPresent(builder::ttl);
        // A client has no timeout unless one is set.
        if (!options.flag("wait=forever")) {
            options.duration("wait").ifPresent(builder::waitTime);
        }
        options.duration("server_timeout").ifPresent(builder::serverTimeout);
        options.duration("claim_window").ifPresent(builder::claimWindow);
        options.duration("max_ttl").ifPresent(builder::maxTtl);
        options.duration("keep_fence").ifPresent(builder::keepFence);
        options.string("drift").map(Double::valueOf).ifPresent(builder::drift);
        options.string("prefix").ifPresent(builder::prefix);
        options.string("label").ifPresent(builder::label);
        options.onOff("exact_keys").ifPresent(builder::exactKeys);
        options.onOff("restart_guard").ifPresent(builder::restartGuard);
        options.integer("confirm_replicas").ifPresent(builder::confirmReplicas);
        options.string("username").ifPresent(builder::username);
        options.string("password_option").ifPresent(builder::password);
        options.string("password_file").map(Path::of).ifPresent(builder::passwordFile);
        options.string("credentials").ifPresent(file -> builder.credentials(() -> Credentials.of("app", Files.readString(Path.of(file)))));
        return builder.build();
    }

    private List<String> urls(Arguments options) {
        List<String> urls = options.string("servers").map(numbers -> select(servers, numbers))
                .or(() -> options.string("proxies").map(numbers -> select(proxies, numbers)))
                .orElse(servers);
        String login = options.string("password").map(password -> options.string("user").orElse("") + ":" + password + "@").orElse("");
        String database = options.string("db").map(number -> "/" + number).orElse("");
        return urls.stream().map(url -> url.replace("://", "://" + login) + database).toList();
    }

    private static List<String> select(List<String> urls, String numbers) {
        return Words.commaSeparated(numbers).stream().map(number -> urls.get(Integer.parseInt(number))).toList();
    }
}
