package quorlock.spring.boot;

import io.micrometer.core.instrument.binder.MeterBinder;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.boot.autoconfigure.condition.SearchStrategy;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.integration.support.locks.LockRegistry;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Sql;
import quorlock.shedlock.QuorlockLockProvider;
import quorlock.spring.integration.QuorlockLockRegistry;
import quorlock.spring.integration.QuorlockLockRegistry6;

/** Creates the client, enables {@link WithLock}, and adds a bean for each library that is present. Each yields to the application's own. */
@AutoConfiguration
@EnableConfigurationProperties(QuorlockProperties.class)
public class QuorlockAutoConfiguration {
    private static final String HEALTH_ENABLED = "${management.health.quorlock.enabled:${management.health.defaults.enabled:true}}";
    private static final String DISTRIBUTED_LOCK = "org.springframework.integration.support.locks.DistributedLock";

    QuorlockAutoConfiguration(Environment environment) {
        Binder binder = Binder.get(environment);
        Durations.checkProperties(binder, "quorlock", QuorlockProperties.class);
        // The check for unknown properties sees no environment variable, and a program that sets this one relies on a refusal.
        if (binder.bind("quorlock.fence.loaded-entities", String.class).isBound()) {
            throw new InvalidArgumentException("quorlock.fence.loaded-entities is not supported: remove it, because @WithLock always updates the"
                    + " entities that were loaded before the lock, or throws ConflictException");
        }
    }

    @Bean
    @ConditionalOnMissingBean
    Client quorlockClient(QuorlockProperties properties, ApplicationContext context) {
        Client client = Clients.create(properties, context.getEnvironment(), context);
        LogFactory.getLog("quorlock").info("locks are stored on " + client.addresses());
        return client;
    }

    @Bean
    @ConditionalOnMissingBean
    @ConditionalOnSingleCandidate(value = Client.class, search = SearchStrategy.CURRENT)
    QuorlockDrain quorlockDrain(ApplicationContext context, Client client, QuorlockProperties properties) {
        return new QuorlockDrain(context, client, properties.drain());
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static WithLockPostProcessor quorlockWithLockPostProcessor(ConfigurableListableBeanFactory beans) {
        return new WithLockPostProcessor(beans);
    }

    /** This runs after migrations, so that they find the schema as they have left it. */
    @Bean
    @ConditionalOnProperty(name = "quorlock.fence.create-table", havingValue = "true")
    SmartInitializingSingleton quorlockFenceTable(DataSource dataSource) {
        return () -> {
            try {
                try (Connection connection = dataSource.getConnection()) {
                    if (Databases.isInMemoryH2(connection)) {
                        return;
                    }
                }
                Sql.createFenceTable(dataSource);
            } catch (SQLException error) {
                throw new IllegalStateException("cannot create the table quorlock_fences", error);
            }
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Metrics {
        @Bean
        @ConditionalOnMissingBean
        QuorlockMetrics quorlockMetrics(Client client) {
            return new QuorlockMetrics(client);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot4Health {
        @Bean
        @ConditionalOnMissingBean(name = {"quorlockHealthIndicator", "quorlockHealthContributor"})
        HealthIndicator quorlockHealthIndicator(Client client) {
            return () -> {
                ClientHealth health = ClientHealth.check(client);
                return Health.status(health.status()).withDetails(health.servers()).build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot3Health {
        @Bean
        @ConditionalOnMissingBean(name = {"quorlockHealthIndicator", "quorlockHealthContributor"})
        org.springframework.boot.actuate.health.HealthIndicator quorlockHealthIndicator(Client client) {
            return () -> {
                ClientHealth health = ClientHealth.check(client);
                return org.springframework.boot.actuate.health.Health.status(health.status()).withDetails(health.servers()).build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = DISTRIBUTED_LOCK)
    static class Integration7 {
        @Bean
        @ConditionalOnMissingBean(LockRegistry.class)
        QuorlockLockRegistry quorlockLockRegistry(Client client) {
            return new QuorlockLockRegistry(client);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(LockRegistry.class)
    @ConditionalOnMissingClass(DISTRIBUTED_LOCK)
    static class Integration6 {
        @Bean
        @ConditionalOnMissingBean(LockRegistry.class)
        QuorlockLockRegistry6 quorlockLockRegistry(Client client) {
            return new QuorlockLockRegistry6(client);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(LockProvider.class)
    static class Shedlock {
        @Bean
        @ConditionalOnMissingBean(LockProvider.class)
        QuorlockLockProvider quorlockLockProvider(Client client, QuorlockProperties properties) {
            Duration maxHold = properties.shedlock().maxHold();
            return maxHold == null
                    ? new QuorlockLockProvider(client)
                    : new QuorlockLockProvider(client, task -> Collections.max(List.of(maxHold, task.getLockAtMostFor())));
        }
    }
}
