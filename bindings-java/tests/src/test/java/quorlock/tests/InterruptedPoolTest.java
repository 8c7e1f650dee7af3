package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static quorlock.testbed.Await.until;

import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import quorlock.Lease;
import quorlock.LockLostException;

/** Agroal, the pool of Quarkus, reports an interrupted wait for a connection as an SQLException without a cause. */
class InterruptedPoolTest extends ServerTest {
    private void awaitInterrupt(Lease lease) {
        lose(lease);
        until("the loss interrupts the thread", Thread::interrupted);
    }

    /** Runs an election whose first term throws {@code error}, and returns the number of terms. */
    private int terms(boolean isInterrupted, Exception error) throws Exception {
        int[] terms = {0};
        client.election("outbox").run(term -> {
            if (++terms[0] == 1) {
                if (isInterrupted) {
                    awaitInterrupt(term);
                }
                throw error;
            }
        });
        return terms[0];
    }

    @Test
    void anElectionLogsAnSqlExceptionAfterItsInterruptAndCampaignsAgain() throws Exception {
        List<String> warnings = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("quorlock");
        logger.setFilter(record -> record.getMessage().contains("campaigning again") && warnings.add(record.getMessage()));
        try {
            assertEquals(2, terms(true, new SQLException("password=secret")));
            assertEquals(2, terms(true, new IllegalStateException(new SQLTransientConnectionException("password=secret", "08001"))));
            until("both are logged", () -> warnings.size() == 2);
            String start = "the leader's body threw an SQLException after its term was lost; campaigning again name=outbox kind=java.sql.";
            assertEquals(List.of(start + "SQLException sql_state=null", start + "SQLTransientConnectionException sql_state=08001"), warnings);
        } finally {
            logger.setFilter(null);
        }
    }

    @Test
    void anSqlExceptionWithinTheTermEndsTheElection() {
        SQLException error = new SQLException();
        assertSame(error, assertThrows(SQLException.class, () -> terms(false, error)));
    }

    @Test
    void anSqlExceptionEndsTheElectionIfOnlyTheReleaseFindsTheLoss() {
        SQLException error = assertThrows(SQLException.class, () -> client.election("outbox").run(term -> {
            assertEquals(1, client.stats().acquired(), "a second term has begun");
            testbed.ask("delete 0 lock:{outbox}");
            throw new SQLException();
        }));
        assertInstanceOf(LockLostException.class, error.getSuppressed()[0]);
    }

    @Test
    void anotherErrorAfterTheInterruptEndsTheElection() {
        assertThrows(ArithmeticException.class, () -> terms(true, new ArithmeticException()));
    }

    @Test
    void aLockThrowsAnSqlExceptionAfterItsInterrupt() {
        SQLException error = assertThrows(SQLException.class, () -> client.lock("outbox").run(lease -> {
            awaitInterrupt(lease);
            throw new SQLException();
        }));
        assertInstanceOf(LockLostException.class, error.getSuppressed()[0]);
    }
}
