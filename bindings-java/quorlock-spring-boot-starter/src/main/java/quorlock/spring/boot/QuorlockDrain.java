package quorlock.spring.boot;

import java.time.Duration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;
import quorlock.Client;

/**
 * Closes the client gracefully when the application shuts down: new acquires fail, and holders get {@code quorlock.drain} to finish.
 *
 * <p>That happens after the web server, listeners, schedulers and executors have stopped, so their work can still take locks. It precedes
 * the stop of Spring Data's Redis connections and the destruction of all beans, so the holders can still use those. It also covers tasks on
 * virtual threads, which Spring does not wait for.
 */
public class QuorlockDrain implements SmartLifecycle, ApplicationListener<ContextClosedEvent> {
    /** The lifecycle phase of the drain. Beans with a higher one stop before it. */
    public static final int PHASE = 1;

    private final ApplicationContext context;
    private final Client client;
    private final Duration drain;
    private volatile boolean running;
    private volatile boolean closing;

    /** Creates a drain for the shutdown of {@code context}. */
    public QuorlockDrain(ApplicationContext context, Client client, Duration drain) {
        this.context = context;
        this.client = client;
        this.drain = drain;
    }

    /** The event also arrives from a child context, such as that of a separate management port. */
    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        closing |= event.getApplicationContext().equals(context);
    }

    /** An application may deliver events on other threads, but this one must precede {@link #stop}. */
    @Override
    public boolean supportsAsyncExecution() {
        return false;
    }

    @Override
    public void start() {
        running = true;
    }

    /** A context that only stops or pauses may start again, and a closed client cannot. */
    @Override
    public void stop() {
        running = false;
        if (closing) {
            client.close(drain);
        }
    }

    @Override
    public boolean isRunning() {
        return running;
    }

    @Override
    public int getPhase() {
        return PHASE;
    }
}
