package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.micrometer.core.instrument.MeterRegistry;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import quorlock.Client;
import quorlock.spring.boot.WithLock;
import quorlock.testbed.Await;
import quorlock.testbed.Testbed;

/** Health, metrics, the other libraries' beans and the shutdown, in whole applications. */
@ExtendWith(OutputCaptureExtension.class)
@Tag("slow")
class OperationsTest {
    private final Testbed bed = new Testbed();
    private final String url = bed.ask("server");

    @AfterEach
    void stop() {
        bed.close();
    }

    @Configuration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    static class Empty {}

    @Test
    void theIndicatorTheMetersAndTheAdaptersWork() {
        try (Instance app = Instance.start(Empty.class, "quorlock.url=" + url, Instance.WITHOUT_DATABASE,
                "management.endpoint.health.show-details=always")) {
            Await.until("the application is healthy", () -> app.send("GET", "/actuator/health/quorlock").join().statusCode() == 200);

            assertTrue(app.bean(LockRegistry.class).obtain("orders").tryLock());
            assertTrue(bed.isHeld("orders"));
            LockConfiguration report = new LockConfiguration(Instant.now(), "report", Duration.ofMinutes(10), Duration.ZERO);
            app.bean(LockProvider.class).lock(report).orElseThrow().unlock();
            MeterRegistry meters = app.bean(MeterRegistry.class);
            assertEquals(1, meters.get("quorlock.holding").gauge().value());
            assertEquals(2, meters.get("quorlock.acquires").tag("outcome", "acquired").functionCounter().count());
            assertEquals(1, meters.get("quorlock.hold").functionTimer().count());
            app.bean(LockRegistry.class).obtain("orders").unlock();

            bed.ask("kill 0");
            HttpResponse<String> health = app.send("GET", "/actuator/health").join();
            assertEquals(503, health.statusCode());
            Contexts.assertContains(health.body(), url.substring("redis://".length()));
        }
    }

    /** Its scheduled task works until the drain has begun, or forever. */
    @Configuration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableScheduling
    static class Worker implements DisposableBean {
        private final Client client;
        private final boolean hangs;

        Worker(Client client, Environment environment) {
            this.client = client;
            hangs = environment.containsProperty("hangs");
        }

        public static void main(String[] args) {
            SpringApplication.run(Worker.class, args);
        }

        @Scheduled(cron = "* * * * * *")
        @WithLock(name = "'report'", waitTime = "0", ttl = "10m")
        public void report() throws InterruptedException {
            System.out.println("started");
            Await.until("the drain begins", client::closed);
            if (hangs) {
                new CountDownLatch(1).await();
            }
            client.lock("step").run(lease -> System.out.println("finished"));
        }

        @Override
        public void destroy() {
            System.out.println("destroyed");
        }
    }

    private String deployOnVirtualThreads(String option) throws Exception {
        String java = ProcessHandle.current().info().command().orElseThrow();
        Process worker = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), Worker.class.getName(),
                "--spring.threads.virtual.enabled=true", "--spring.main.keep-alive=true", "--spring.main.web-application-type=none",
                "--" + Instance.WITHOUT_DATABASE, "--quorlock.url=" + url, option).redirectErrorStream(true).start();
        try {
            CompletableFuture.delayedExecutor(4, TimeUnit.MINUTES).execute(worker::destroyForcibly);
            StringBuilder output = new StringBuilder();
            worker.inputReader(StandardCharsets.UTF_8).lines().forEach(line -> {
                output.append(line).append('\n');
                if (line.equals("started")) {
                    worker.toHandle().destroy();
                }
            });
            return output.toString();
        } finally {
            worker.destroyForcibly();
        }
    }

    @Test
    void sigtermDrainsATaskOnAVirtualThreadBeforeItsBeansAreDestroyed() throws Exception {
        String output = deployOnVirtualThreads("--quorlock.drain=3m");
        assertEquals(List.of("started", "finished", "destroyed"), output.lines().filter(line -> line.matches("[a-z]+")).toList(), output);
        assertFalse(bed.isHeld("report"));
    }

    @Test
    void aDrainThatEndsTooEarlyIsInTheApplicationsLog() throws Exception {
        String output = deployOnVirtualThreads("--spring.application.json={\"hangs\": true, \"quorlock.drain\": \"1s\"}");
        assertTrue(output.lines().anyMatch(line -> line.matches(".* WARN .* quorlock +: .*report.*")), output);
    }
}
