package quorlock.adapters;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.Application;
import example.Orders;
import example.Reports;
import example.Stock;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.scheduling.config.ScheduledTaskHolder;
import org.springframework.scheduling.config.TaskExecutionOutcome;
import quorlock.Client;
import quorlock.spring.integration.QuorlockLockRegistry;
import quorlock.testbed.Await;

/** Runs the manual's application. Each context stands for one instance, and has its own client. */
class ApplicationTest extends WithRedis {
    private static final String NEVER = "-";
    private static final String EVERY_SECOND = "* * * * * *";
    private static final long REVOKED = -1;

    private final List<Instance> instances = new ArrayList<>();

    private record Instance(ConfigurableApplicationContext context, PausingStore store) {
        <T> T bean(Class<T> type) {
            return context.getBean(type);
        }

        boolean hasFinishedATick() {
            return bean(ScheduledTaskHolder.class).getScheduledTasks().stream()
                    .anyMatch(task -> task.getTask().getLastExecutionOutcome().status() == TaskExecutionOutcome.Status.SUCCESS);
        }
    }

    private Instance start(String cron) {
        return start(cron, context -> {});
    }

    private Instance start(String cron, Consumer<GenericApplicationContext> addBeans) {
        PausingStore store = new PausingStore();
        ConfigurableApplicationContext started = new SpringApplicationBuilder(Application.class)
                .properties("quorlock.url=" + url, "report.cron=" + cron, "spring.main.banner-mode=off")
                .initializers((GenericApplicationContext context) -> {
                    context.registerBean(PausingStore.class, () -> store);
                    addBeans.accept(context);
                })
                .run();
        Instance instance = new Instance(started, store);
        instances.add(instance);
        return instance;
    }

    @AfterEach
    void stopInstances() {
        for (Instance instance : instances) {
            instance.store.resume.release(100);
            instance.context.close();
        }
    }

    private interface Request {
        void send(Instance instance) throws Exception;
    }

    private void assertServedInTurn(String name, Request request) throws Exception {
        Instance first = start(NEVER);
        Instance second = start(NEVER);
        Background<Void> holder = Background.run(() -> request.send(first));
        long fence = first.store.fences.take();
        Background<Void> waiter = Background.run(() -> request.send(second));
        bed.awaitWaiters(name, 1);
        assertTrue(second.store.fences.isEmpty());
        first.store.resume.release();
        assertTrue(second.store.fences.take() > fence);
        second.store.resume.release();
        holder.get();
        waiter.get();
        assertFalse(bed.isHeld(name));
    }

    @Test
    void instancesTakeTurnsWithTheLock() throws Exception {
        assertServedInTurn("stock/tea", instance -> instance.bean(Stock.class).reserve("tea"));
    }

    @Test
    void instancesTakeTurnsWithTheRegistry() throws Exception {
        assertServedInTurn("orders/42", instance -> instance.bean(Orders.class).pay(42, LONG));
        other.lock("orders/42").run(lease ->
                assertThrows(TimeoutException.class, () -> instances.get(0).bean(Orders.class).pay(42, Duration.ZERO)));
    }

    @Test
    void oneInstanceRunsAScheduledTaskAndItsShutdownWaitsAndKeepsLockAtLeastFor() throws Exception {
        Instance first = start(EVERY_SECOND);
        long fence = first.store.fences.take();
        assertEquals(bed.ask("stored-fence 0 lock:{report}"), Long.toString(fence));
        Instance second = start(EVERY_SECOND);
        Await.until("a tick is skipped", second::hasFinishedATick);

        Background<Void> shutdown = Background.run(first.context::close);
        Await.until("the shutdown begins", first.context::isClosed);
        assertFalse(shutdown.isDone());
        first.store.resume.release();
        shutdown.get();

        assertExpiresWithin("report", Duration.ofMinutes(1), Duration.ofMinutes(5));
        second.bean(Reports.class).report();
        assertTrue(second.store.fences.isEmpty());
    }

    @Test
    void aShutdownDrainsAHolderThatSpringDoesNotManage() throws Exception {
        Instance instance = start(NEVER);
        Client draining = instance.bean(Client.class);
        Background<Void> holder = Background.run(() -> instance.bean(Stock.class).reserve("tea"));
        instance.store.fences.take();
        Background<Void> shutdown = Background.run(instance.context::close);
        Await.until("the drain begins", draining::closed);
        assertTrue(bed.isHeld("stock/tea"));
        instance.store.resume.release();
        holder.get();
        shutdown.get();
        assertTrue(instance.store.destroyed);
        assertFalse(bed.isHeld("stock/tea"));
    }

    @Test
    void aLeaderNoticesALossCanLeadAgainAndHandsOverAtShutdown() throws Exception {
        BlockingQueue<Long> firstTerms = new LinkedBlockingQueue<>();
        Instance first = startCandidate(firstTerms);
        long fence = firstTerms.take();

        other.breakLock("leader");
        assertEquals(REVOKED, firstTerms.take());
        long regained = firstTerms.take();
        assertTrue(regained > fence);

        BlockingQueue<Long> secondTerms = new LinkedBlockingQueue<>();
        startCandidate(secondTerms);
        bed.awaitWaiters("leader", 1);
        assertTrue(secondTerms.isEmpty());
        first.context.close();
        assertEquals(REVOKED, firstTerms.take());
        assertTrue(secondTerms.take() > regained);
    }

    /** {@code terms} receives the fencing token of each term, and then {@link #REVOKED}. */
    private Instance startCandidate(BlockingQueue<Long> terms) {
        return start(NEVER, context -> context.registerBean(LockRegistryLeaderInitiator.class, () -> {
            QuorlockLockRegistry registry = context.getBean(QuorlockLockRegistry.class);
            return new LockRegistryLeaderInitiator(registry, new DefaultCandidate() {
                @Override
                public void onGranted(Context leadership) {
                    terms.add(registry.obtain(getRole()).fence());
                }

                @Override
                public void onRevoked(Context leadership) {
                    terms.add(REVOKED);
                }
            });
        }));
    }
}
