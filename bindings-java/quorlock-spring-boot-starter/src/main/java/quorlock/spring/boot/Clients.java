package quorlock.spring.boot;

import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.UnboundConfigurationPropertiesException;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.core.env.Environment;
import org.springframework.core.io.ResourceLoader;
import quorlock.Client;
import quorlock.ClientBuilder;
import quorlock.InvalidArgumentException;

/** Creates the client from the application's properties. */
final class Clients {
    /** A comma also separates the hosts of one URL, so only a scheme starts the next URL. */
    private static final Pattern BETWEEN_URLS = Pattern.compile("[,\\s]+(?=[A-Za-z][A-Za-z0-9+.-]*://)");

    private Clients() {}

    static Client create(QuorlockProperties properties, Environment environment, ResourceLoader resources) {
        Binder binder = Binder.get(environment);
        refuseUnknownProperties(binder);
        String url = String.join(",", Objects.requireNonNullElse(properties.url(), List.of())).strip();
        // An empty value is probably an unset variable. The Redis settings may then differ from what other instances use.
        if (url.isEmpty() && properties.url() != null) {
            throw new InvalidArgumentException("quorlock.url = \"\": must not be empty");
        }
        ClientBuilder builder = url.isEmpty() ? new RedisSettings(binder).builder(properties) : Client.builder(BETWEEN_URLS.split(url, -1));
        set(properties.ttl(), builder::ttl);
        set(properties.waitTime(), builder::waitTime);
        set(properties.label(), builder::label);
        set(properties.serverTimeout(), builder::serverTimeout);
        set(properties.drift(), builder::drift);
        set(properties.prefix(), builder::prefix);
        set(properties.exactKeys(), builder::exactKeys);
        set(properties.claimWindow(), builder::claimWindow);
        set(properties.maxTtl(), builder::maxTtl);
        set(properties.keepFence(), builder::keepFence);
        set(properties.restartGuard(), builder::restartGuard);
        set(properties.confirmReplicas(), builder::confirmReplicas);
        set(properties.tlsVerify(), builder::tlsVerify);
        set(properties.username(), builder::username);
        set(properties.password(), builder::password);
        FileProperties files = new FileProperties(resources);
        files.set("ca-file", properties.caFile(), builder::caFile, builder::caFile);
        files.set("client-cert", properties.clientCert(), builder::clientCert, builder::clientCert);
        files.set("client-key", properties.clientKey(), builder::clientKey, builder::clientKey);
        files.set("password-file", properties.passwordFile(), path -> builder.passwordFile(Path.of(path)), content -> {
            if (properties.password() != null) {
                throw new InvalidArgumentException("set only one of quorlock.password and quorlock.password-file");
            }
            String password = content.replaceAll("^\\uFEFF|[\\r\\n]+$", "");
            if (password.isEmpty()) {
                throw new InvalidArgumentException("quorlock.password-file = \"" + properties.passwordFile() + "\": is empty");
            }
            builder.password(password);
        });
        return builder.build();
    }

    private static <T> void set(@Nullable T value, Consumer<T> option) {
        Optional.ofNullable(value).ifPresent(option);
    }

    /** Spring Boot's own report would show the values, and a misspelt name may have a password. Environment variables are not checked. */
    private static void refuseUnknownProperties(Binder binder) {
        BindHandler strict = new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter());
        try {
            binder.bindOrCreate("quorlock", Bindable.of(QuorlockProperties.class), strict);
        } catch (BindException error) {
            if (error.getCause() instanceof UnboundConfigurationPropertiesException unbound) {
                List<String> names = unbound.getUnboundProperties().stream().map(property -> property.getName().toString()).toList();
                throw new InvalidArgumentException("unknown properties " + names + ": see QuorlockProperties for the names");
            }
            throw error;
        }
    }
}
