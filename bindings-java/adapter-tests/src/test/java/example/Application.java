package example;

import java.time.Duration;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;
import quorlock.Client;
import quorlock.shedlock.QuorlockLockProvider;
import quorlock.spring.integration.QuorlockLockRegistry;

@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "30s")
public class Application {
    @Bean
    Client quorlock(@Value("${quorlock.url}") String url) {
        return Client.create(url);
    }

    // Spring destroys this bean before its parameters, so the holders can still use the store.
    @Bean
    DisposableBean drainLocks(Client client, Store store) {
        return () -> client.close(Duration.ofSeconds(20));
    }

    @Bean
    QuorlockLockRegistry lockRegistry(Client client) {
        return new QuorlockLockRegistry(client);
    }

    @Bean
    QuorlockLockProvider lockProvider(Client client) {
        return new QuorlockLockProvider(client);
    }
}
