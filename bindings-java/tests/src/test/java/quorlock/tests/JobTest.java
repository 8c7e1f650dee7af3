package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import quorlock.InvalidArgumentException;
import quorlock.LockLostException;
import quorlock.RunOnce;
import quorlock.RunRecord;
import quorlock.ScheduledJob;
import quorlock.Skip;

class JobTest extends ServerTest {
    private static final Instant TICK = Instant.parse("2024-03-01T03:00:00Z");

    @Test
    void aRunOnceJobRunsAgainOnlyAfterAFailure() {
        RunOnce job = client.runOnce("report", TTL);
        assertThrows(IOException.class, () -> job.run(lease -> {
            throw new IOException();
        }));
        assertThrows(IOException.class, () -> joinOrThrow(job.callAsync(lease -> CompletableFuture.failedFuture(new IOException()))));
        assertTrue(job.callAsync(lease -> CompletableFuture.completedFuture("größe")).join().ran());
        RunOnce.Result stored = other.runOnce("report", TTL).call(lease -> "again");
        assertFalse(stored.ran());
        assertEquals("größe", stored.text().orElseThrow());
        assertFalse(testbed.isHeld("report"));
    }

    @Test
    void aResultThatCannotBeStoredReachesOnlyTheCallerThatRanTheJob() {
        for (String result : List.of("x".repeat(70_000), "half a pair \ud83d")) {
            RunOnce job = client.runOnce("report " + result.length(), TTL);
            assertEquals(result, job.call(lease -> result).text().orElseThrow());
            assertThrows(InvalidArgumentException.class, () -> job.call(lease -> "again"));
            assertThrows(InvalidArgumentException.class, job::result);
        }
    }

    @Test
    void aRunOnceJobThatHasLostItsLeaseStoresNoResult() {
        RunOnce job = client.runOnce("report", TTL);
        assertThrows(LockLostException.class, () -> job.call(lease -> {
            lose(lease);
            return "too late";
        }));
        assertEquals(Optional.empty(), job.result());
    }

    @Test
    void aScheduledJobRecordsOnlyTheClassOfAFailure() {
        ScheduledJob job = client.scheduled("backup").cron("0 3 * * *").tz("UTC").build().at(TICK);
        assertThrows(IOException.class, () -> job.run(run -> {
            throw new IOException("password=secret");
        }));
        RunRecord failed = job.record().lastAttempt().orElseThrow();
        assertEquals(RunRecord.Outcome.FAILED, failed.outcome());
        assertEquals("java.io.IOException", failed.errorType().orElseThrow());

        assertEquals(Optional.empty(), job.runAsync(run -> CompletableFuture.runAsync(() -> assertEquals(2, run.attempt()))).join());
        Skip skip = job.run(run -> assertEquals(0, run.attempt(), "the tick ran twice")).orElseThrow();
        assertEquals(Skip.Reason.DONE, skip.reason());
        assertEquals(TICK, skip.tick());
    }
}
