package quorlock.spring.boot;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.util.StringUtils;
import quorlock.Client;
import quorlock.ClientBuilder;
import quorlock.InvalidArgumentException;

/** The application's {@code spring.data.redis} properties, without Spring Boot's defaults. */
final class RedisSettings {
    private static final String PREFIX = "spring.data.redis.";
    private static final Pattern URL = Pattern.compile("(?<scheme>rediss?)://(?:(?<login>.*)@)?(?<address>[^/?@]+)/?(?<database>\\d*)");

    private final Binder binder;

    RedisSettings(Binder binder) {
        this.binder = binder;
    }

    /** As in Spring Boot, Sentinel comes before Cluster and a single server, and a URL replaces the host, the login and the database. */
    ClientBuilder builder(QuorlockProperties own) {
        refuseUnsupported(own);
        Optional<Matcher> url = string("url").map(RedisSettings::parse);
        boolean tls = url.filter(it -> it.group("scheme").equals("rediss")).isPresent()
                || binder.bind(PREFIX + "ssl.enabled", Boolean.class).orElse(string("ssl.bundle").isPresent());
        String database = url.map(it -> it.group("database")).or(() -> string("database")).filter(it -> !it.isEmpty()).orElse("0");
        ClientBuilder builder = Client.builder(serverUrl(tls ? "rediss" : "redis", url.map(it -> it.group("address")), database));

        String[] login = url.isPresent() ? login(url.get().group("login")) : new String[] {secret("username"), secret("password")};
        builder.username(login[0].isEmpty() ? null : login[0]);
        return builder.password(login[1].isEmpty() || own.passwordFile() != null ? null : login[1]);
    }

    private void refuseUnsupported(QuorlockProperties own) {
        if (string("ssl.bundle").isPresent() && own.caFile() == null && own.clientCert() == null) {
            throw new InvalidArgumentException(PREFIX + "ssl.bundle is set, but quorlock does not use the JVM's TLS:"
                    + " set quorlock.ca-file, and quorlock.client-cert if the server needs one");
        }
        if (!list("masterreplica.nodes").isEmpty()) {
            throw new InvalidArgumentException(PREFIX + "masterreplica.nodes does not say which server is the primary: set quorlock.url");
        }
    }

    private String serverUrl(String scheme, Optional<String> addressInUrl, String database) {
        List<String> sentinels = list("sentinel.nodes");
        if (!sentinels.isEmpty()) {
            String primary = string("sentinel.master").orElseThrow(() -> new InvalidArgumentException(PREFIX + "sentinel.master is not set"));
            String user = "sentinel_user=" + escape(secret("sentinel.username"));
            String login = Stream.of(user, "sentinel_pass=" + escape(secret("sentinel.password")))
                    .filter(parameter -> !parameter.endsWith("="))
                    .collect(Collectors.joining("&"));
            String path = "/" + escape(primary) + "/" + database;
            return scheme + "+sentinel://" + String.join(",", sentinels) + path + (login.isEmpty() ? "" : "?" + login);
        }
        List<String> nodes = list("cluster.nodes");
        if (!nodes.isEmpty()) {
            return scheme + "+cluster://" + String.join(",", nodes);
        }
        String address = addressInUrl.or(this::hostAndPort).orElseThrow(() -> new InvalidArgumentException("no server for quorlock:"
                + " set quorlock.url, or spring.data.redis.host. There is no default, because on localhost instances on different"
                + " machines would not exclude each other. In tests, set quorlock.url=memory://test"));
        return scheme + "://" + address + "/" + database;
    }

    private Optional<String> hostAndPort() {
        return string("host")
                .map(host -> host.contains(":") && !host.startsWith("[") ? "[" + host + "]" : host)
                .map(host -> host + ":" + string("port").orElse("6379"));
    }

    private static Matcher parse(String url) {
        Matcher parts = URL.matcher(url);
        if (!parts.matches()) {
            throw new InvalidArgumentException(PREFIX + "url = (not shown): must be redis://USER:PASSWORD@HOST:PORT/DATABASE; or set quorlock.url");
        }
        return parts;
    }

    /** Spring Boot takes a login without a colon as the password. */
    private static String[] login(@Nullable String escaped) {
        try {
            String login = StringUtils.uriDecode(Objects.toString(escaped, ""), StandardCharsets.UTF_8);
            return login.contains(":") ? login.split(":", 2) : new String[] {"", login};
        } catch (IllegalArgumentException quotesThePassword) {
            throw new InvalidArgumentException(PREFIX + "url = (not shown): write a % in its password as %25");
        }
    }

    private static String escape(String text) {
        return URLEncoder.encode(text, StandardCharsets.UTF_8).replace("+", "%20");
    }

    private String secret(String name) {
        return binder.bind(PREFIX + name, String.class).orElse("");
    }

    private Optional<String> string(String name) {
        return Optional.of(secret(name).strip()).filter(value -> !value.isEmpty());
    }

    private List<String> list(String name) {
        return binder.bind(PREFIX + name, Bindable.listOf(String.class)).orElse(List.of());
    }
}
