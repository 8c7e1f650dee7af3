package programs;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.web.context.request.ServletWebRequest;

/** A base for small programs on a running {@link Application}. */
abstract class Programs {
    final ConfigurableApplicationContext context;
    final Application.Work work;
    final EntityManager entities;
    final JdbcTemplate db;

    Programs(ConfigurableApplicationContext context) {
        this.context = context;
        work = context.getBean(Application.Work.class);
        entities = context.getBean(EntityManager.class);
        db = context.getBean(JdbcTemplate.class);
    }

    static CompletableFuture<Void> start(Runnable step) {
        return CompletableFuture.runAsync(step, task -> new Thread(task).start());
    }

    static <T> T elsewhere(Supplier<T> step) {
        return CompletableFuture.supplyAsync(step, task -> new Thread(task).start()).join();
    }

    /** Reads what has been committed. */
    final int number(String query) {
        return elsewhere(() -> db.queryForObject(query, Integer.class));
    }

    /** Commits statements on another connection. */
    final void meanwhile(String... statements) {
        start(() -> List.of(statements).forEach(db::update)).join();
    }

    /** Runs a web request with Spring's own open-in-view. */
    final void request(Runnable body) {
        var view = new OpenEntityManagerInViewInterceptor();
        var request = new ServletWebRequest(new MockHttpServletRequest());
        view.setEntityManagerFactory(context.getBean(EntityManagerFactory.class));
        view.preHandle(request);
        try {
            body.run();
        } finally {
            view.afterCompletion(request, null);
        }
    }
}
