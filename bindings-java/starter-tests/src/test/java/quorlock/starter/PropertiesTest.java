package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.Method;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.jar.JarFile;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.integration.support.locks.DefaultLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;
import quorlock.Client;
import quorlock.ClientBuilder;
import quorlock.spring.boot.QuorlockMetrics;
import quorlock.spring.boot.QuorlockProperties;
import quorlock.spring.boot.WithLock;
import quorlock.testbed.Testbed;

class PropertiesTest {
    private final Testbed bed = new Testbed();

    @AfterEach
    void stop() {
        bed.close();
    }

    private static void assertLocks(String... properties) {
        Contexts.PLAIN.withPropertyValues(properties).run(context ->
                assertTrue(context.getBean(Client.class).lock("job").waitTime(Duration.ofMinutes(1)).acquire().release()));
    }

    @Test
    void thereIsNoDefaultServer() {
        Contexts.assertFails(Contexts.PLAIN, "instances on different machines would not exclude each other");
        Contexts.assertFails(Contexts.PLAIN.withPropertyValues("spring.data.redis.port=6380"), "set quorlock.url");
        Contexts.assertFails(Contexts.PLAIN.withPropertyValues("quorlock.url=", "spring.data.redis.host=cache"), "must not be empty");
    }

    @Test
    void optionsReachTheClient() {
        String url = bed.ask("server");
        Contexts.PLAIN.withPropertyValues("quorlock.url=" + url, "quorlock.ttl=10m", "quorlock.prefix=shop:", "quorlock.label=web-1",
                "spring.data.redis.host=unused").run(context -> context.getBean(Client.class).lock("job").run(lease -> {
                    assertTrue(Long.parseLong(bed.ask("remaining 0 shop:{job}")) > 60_000);
                    assertEquals("\"web-1\"", bed.ask("label 0 shop:{job}"));
                }));
        Contexts.assertFails(Contexts.inMemory().withPropertyValues("quorlock.ttl=0s"), "ttl = 0");
        Contexts.assertFails(Contexts.inMemory().withPropertyValues("quorlock.drain=-1s"), "quorlock.drain");
        Contexts.assertFails(Contexts.inMemory().withPropertyValues("quorlock.fence.waitTime=5"), "quorlock.fence.wait-time = \"5\"");
    }

    @Test
    void theFencesOptionsAreBoundAndAMistakeIsRefused() {
        Contexts.inMemory().withPropertyValues("quorlock.fence.wait-time=5s")
                .run(context -> assertEquals(Duration.ofSeconds(5), context.getBean(QuorlockProperties.class).fence().waitTime()));
        Contexts.assertFails(Contexts.inMemory().withPropertyValues("quorlock.fence.wait=5s"), "quorlock.fence.wait");
    }

    @Test
    void loadedEntitiesIsRefusedFromEverySourceEvenWithTheApplicationsOwnClient() {
        String reason = "quorlock.fence.loaded-entities is not supported: remove it";
        Contexts.assertFails(Contexts.inMemory().withPropertyValues("quorlock.fence.loaded-entities=refuse"), reason);
        Contexts.assertFails(Contexts.PLAIN.withBean(Client.class, () -> Client.create("memory://own"))
                .withPropertyValues("quorlock.fence.loadedEntities=REFUSE"), reason);
        for (String variable : List.of("QUORLOCK_FENCE_LOADEDENTITIES", "QUORLOCK_FENCE_LOADED_ENTITIES")) {
            Contexts.assertFails(Contexts.inMemory().withInitializer(context -> context.getEnvironment().getPropertySources()
                    .replace("systemEnvironment", new SystemEnvironmentPropertySource("systemEnvironment", Map.of(variable, "refuse")))), reason);
        }
    }

    @Test
    void everyOptionOfTheBuilderIsAPropertyWithMetadata() throws IOException {
        String metadata;
        try (JarFile jar = new JarFile(WithLock.class.getProtectionDomain().getCodeSource().getLocation().getPath())) {
            metadata = new String(jar.getInputStream(jar.getEntry("META-INF/spring-configuration-metadata.json")).readAllBytes(),
                    StandardCharsets.UTF_8);
        }
        Contexts.assertContains(metadata, "How long holders may take");
        Contexts.assertContains(metadata, "quorlock.fence.idle-timeout");
        Contexts.assertContains(metadata, "How long a claim waits");
        for (Method option : ClientBuilder.class.getMethods()) {
            if (option.getReturnType() == ClientBuilder.class && !option.getName().equals("credentials")) {
                Contexts.assertContains(metadata, "quorlock." + option.getName().replaceAll("[A-Z]", "-$0").toLowerCase(Locale.ROOT));
            }
        }
    }

    @Test
    void onlyASchemeStartsTheNextUrl() {
        String urls = bed.ask("servers 3").replace(" ", ", ");
        Contexts.PLAIN.withPropertyValues("quorlock.url=" + urls)
                .run(context -> assertEquals(3, context.getBean(Client.class).addresses().size()));
        Contexts.PLAIN.withPropertyValues("quorlock.url[0]=" + bed.ask("url 0"), "quorlock.url[1]=" + bed.ask("url 1"),
                "quorlock.url[2]=" + bed.ask("url 2")).run(context -> assertEquals(3, context.getBean(Client.class).addresses().size()));
        String cluster = urls.replace(", redis://", ",");
        Contexts.PLAIN.withPropertyValues("quorlock.url=" + cluster)
                .run(context -> assertEquals(1, context.getBean(Client.class).addresses().size()));
    }

    @Test
    void theApplicationsRedisSettingsAreUsed() {
        int port = URI.create(bed.ask("server --requirepass p@ss/w:rd")).getPort();
        assertLocks("spring.data.redis.host=127.0.0.1", "spring.data.redis.port=" + port, "spring.data.redis.password=p@ss/w:rd",
                "spring.data.redis.database=2");
        assertLocks("spring.data.redis.url=redis://:p%40ss%2Fw:rd@127.0.0.1:" + port + "/3", "spring.data.redis.password=unused");
        assertTrue(bed.ask("cmd 0 INFO keyspace").matches(".*Keyspace.{4}db2:.*db3:.*"));
    }

    @Test
    @Tag("slow")
    void theApplicationsSentinelsAreUsed() {
        String[] url = bed.ask("sentinels 3").split("/", -1);
        assertLocks("spring.data.redis.sentinel.nodes=" + url[2], "spring.data.redis.sentinel.master=" + url[3]);
    }

    @Test
    @Tag("slow")
    void theApplicationsClusterIsUsed() {
        assertLocks("spring.data.redis.cluster.nodes[0]=" + URI.create(bed.ask("cluster 3")).getAuthority());
    }

    @Test
    void settingsThatCannotBeHonouredAreRefusedWithoutTheirSecrets() {
        Map<String, String> reasons = Map.of(
                "quorlock.pasword=hunter2", "unknown properties [quorlock.pasword]",
                "spring.data.redis.url=http://app:hunter2@cache", "spring.data.redis.url",
                "spring.data.redis.url=redis://app:50%hunter2@cache", "%25",
                "spring.data.redis.ssl.bundle=internal", "quorlock.ca-file",
                "spring.data.redis.masterreplica.nodes=a:1,b:1", "masterreplica");
        reasons.forEach((property, reason) -> assertFalse(
                Contexts.assertFails(Contexts.PLAIN.withPropertyValues("spring.data.redis.host=cache", property), reason).contains("hunter2")));
    }

    @Test
    void eachBeanYieldsToTheApplicationsOwn() {
        Client own = Client.create("memory://own");
        LockProvider provider = configuration -> Optional.empty();
        Contexts.PLAIN.withBean(Client.class, () -> own).withBean(LockProvider.class, () -> provider).withBean(DefaultLockRegistry.class)
                .withBean("metrics", QuorlockMetrics.class, () -> new QuorlockMetrics(own))
                .withBean("quorlockHealthIndicator", String.class, () -> "mine")
                .run(context -> {
                    assertSame(own, context.getBean(Client.class));
                    assertSame(provider, context.getBean(LockProvider.class));
                    assertInstanceOf(DefaultLockRegistry.class, context.getBean(LockRegistry.class));
                    assertSame(context.getBean("metrics"), context.getBean(QuorlockMetrics.class));
                    assertEquals("mine", context.getBean("quorlockHealthIndicator"));
                });
    }

    @Test
    void aContextThatOnlyStopsKeepsItsClient() {
        Contexts.inMemory().run(context -> {
            context.stop();
            context.start();
            assertFalse(context.getBean(Client.class).closed());
        });
    }
}
