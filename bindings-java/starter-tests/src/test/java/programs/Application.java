package programs;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;
import org.hibernate.resource.jdbc.spi.StatementInspector;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionalEventListener;
import quorlock.spring.boot.WithLock;

/** An application with Spring Boot's defaults, a small pool, and a database of its own. */
@EnableAutoConfiguration
@EnableJpaRepositories(considerNestedRepositories = true)
public class Application {
    /** An entity that {@link Work#with} accepts, so that the starter remembers the values of each load. */
    public interface Argument {}

    /** Each locked method has the arguments that a real one would have. */
    public static class Work {
        @WithLock(name = "'stock/' + #id")
        @Transactional
        public <T> T plain(long id, Object argument, Supplier<T> work) {
            return work.get();
        }

        @WithLock(name = "'stock/' + #id", fenced = true)
        @Transactional
        public <T> T fenced(long id, Object argument, Supplier<T> work) {
            return work.get();
        }

        @WithLock(name = "'stock/' + #id")
        public void facade(long id, Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock/1'")
        @Transactional
        public void with(Argument entity, Runnable work) {
            work.run();
        }

        @WithLock(name = "'stock'")
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void apart(Runnable work) {
            work.run();
        }

        @Transactional
        public void transaction(Runnable work) {
            work.run();
        }

        @Transactional(isolation = Isolation.REPEATABLE_READ)
        public void repeatable(Runnable work) {
            work.run();
        }

        @TransactionalEventListener
        public void afterCommit(Committed event) {
            event.then().run();
        }
    }

    /** Records Hibernate's SQL statements. */
    @SuppressWarnings("serial")
    public static class Statements implements StatementInspector {
        static final List<String> SENT = new CopyOnWriteArrayList<>();

        @Override
        public String inspect(String sql) {
            SENT.add(sql);
            return sql;
        }
    }

    public record Committed(Runnable then) {}

    static ConfigurableApplicationContext start(String url, String isolation) {
        Enhancer.defineMeter();
        return new SpringApplicationBuilder(Application.class, Work.class).web(WebApplicationType.NONE)
                .properties("quorlock.url=memory://programs", "quorlock.ttl=10m", "quorlock.fence.create-table=true", "spring.datasource.url=" + url,
                        "spring.jpa.hibernate.ddl-auto=create-only", "spring.jpa.properties.hibernate.generate_statistics=true",
                        "spring.jpa.properties.hibernate.session_factory.statement_inspector=" + Statements.class.getName(),
                        "spring.jpa.properties.hibernate.javax.cache.missing_cache_strategy=create", "spring.datasource.hikari.maximum-pool-size=4",
                        "spring.datasource.hikari.connection-timeout=180000", "spring.datasource.hikari.transaction-isolation=TRANSACTION_" + isolation)
                .run();
    }
}
