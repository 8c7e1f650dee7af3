package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import quorlock.Client;
import quorlock.Credentials;
import quorlock.InvalidArgumentException;
import quorlock.Lock;
import quorlock.QuorlockException;
import quorlock.Rate;

class ValidationTest extends ServerTest {
    private static void assertInvalid(String message, Executable call) {
        String actual = assertThrows(InvalidArgumentException.class, call).getMessage();
        assertTrue(actual.contains(message), actual);
    }

    @Test
    void oversizedArgumentsAreRefusedByTheirStart() {
        String huge = "\uD83D\uDD12".repeat(5_000_000);
        assertInvalid("must be at most 256 bytes", () -> client.lock("a").label(huge).tryAcquire());
        assertInvalid("must be at most 1024 bytes", () -> Client.builder("memory://limits").prefix(huge).build());
        // Copies of these lists would not fit in memory.
        assertInvalid("must be at most 1024 bytes", () -> client.lockAll(Collections.nCopies(1000, huge)).tryAcquire());
        assertInvalid("more than 1000", () -> client.lockAll(Collections.nCopies(Integer.MAX_VALUE, "a")).tryAcquire());
    }

    @Test
    void anInvalidArgumentIsNamedAndNothingIsSent() {
        testbed.ask("monitor 0 start");
        Lock lock = client.lock("job");
        assertInvalid("name = null", client.lock(null)::acquire);
        assertInvalid("names = null", client.lockAll(Arrays.asList("a", null))::acquire);
        assertInvalid("name = \"a?\": has an unpaired surrogate", client.lock("a\ud800")::acquire);
        assertInvalid("ttl = -1000 ms", lock.ttl(Duration.ofSeconds(-1))::acquire);
        assertInvalid("maxHold = ", lock.maxHold(Duration.ofNanos(1))::acquire);
        assertInvalid("waitTime = ", lock.waitTime(Duration.ofSeconds(Long.MAX_VALUE))::acquire);
        assertInvalid("permits = -1", client.semaphore("pool", -1).permit()::acquire);
        assertInvalid("task = null", () -> lock.run(null));
        assertInvalid("body = null", () -> joinOrThrow(lock.callAsync(null)));
        assertInvalid("name = ", () -> joinOrThrow(client.lock("").acquireAsync()));
        assertInvalid("keep = null", () -> client.runOnce("job", null).begin());
        assertInvalid("cron = ", () -> client.scheduled("job").cron("every day").build());
        assertInvalid("at = ", () -> client.scheduled("job").build().at(Instant.MIN).begin());
        assertInvalid("limit = -5", () -> client.rateLimit("api", Rate.of(-5, TTL)));
        assertInvalid("drain = null", () -> client.close(null));
        assertInvalid("urls = null", () -> Client.create((String) null));
        assertInvalid("serverTimeout = ", () -> Client.builder(url).serverTimeout(Duration.ZERO).build());
        assertEquals("true", testbed.ask("monitor 0 idle"));
        assertTrue(lock.acquire().release());
    }

    @Test
    void noMessageShowsASecret() {
        String malformed = assertThrows(InvalidArgumentException.class, Client.builder(url).password("secret\ud800")::build).getMessage();
        assertFalse(malformed.contains("secret"), malformed);
        assertFalse(Credentials.of("app", "secret").toString().contains("secret"));
        try (Client failing = Client.builder(url).waitTime(Duration.ZERO).credentials(() -> {
            throw new IOException("token secret has expired");
        }).build()) {
            String message = assertThrows(QuorlockException.class, failing.lock("job")::acquire).getMessage();
            assertTrue(message.contains("java.io.IOException") && !message.contains("secret"), message);
        }
    }
}
