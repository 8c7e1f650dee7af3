package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import quorlock.Body;
import quorlock.CancelledException;
import quorlock.Client;
import quorlock.ClosedException;
import quorlock.ConflictException;
import quorlock.DeadlockException;
import quorlock.InternalException;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.LockBusyException;
import quorlock.LockLostException;
import quorlock.LostReason;
import quorlock.QuorlockException;
import quorlock.ServerRefusedException;
import quorlock.SharedFailureException;
import quorlock.StaleFenceException;
import quorlock.UnavailableException;

/** What a program and its own tests can do with our types. */
class ApiTest {
    @Test
    void everyExceptionCanBeCreated() {
        List<QuorlockException> errors = List.of(new CancelledException("m"), new ClosedException("m"), new ConflictException("m"),
                new DeadlockException("m"), new InternalException("m"), new InvalidArgumentException("m"), new LockBusyException("m"),
                new LockLostException("m", LostReason.TAKEN), new ServerRefusedException("m"), new SharedFailureException("m"),
                new StaleFenceException("m", 7), new UnavailableException("m"));
        assertEquals(withSubclasses(QuorlockException.class).count() - 1, errors.size());
        for (QuorlockException error : errors) {
            assertEquals("m", error.getMessage());
            assertTrue(error.lockName().isEmpty() && error.servers().isEmpty() && error.transactionOutcome().isEmpty());
        }
    }

    private static Stream<Class<?>> withSubclasses(Class<?> type) {
        Stream<Class<?>> permitted = type.isSealed() ? Stream.of(type.getPermittedSubclasses()) : Stream.empty();
        return Stream.concat(Stream.of(type), permitted.flatMap(ApiTest::withSubclasses));
    }

    /** A switch over the released subclasses must stay exhaustive. */
    @Test
    void theBaseExceptionHasNoNewDirectSubclass() {
        assertEquals(10, QuorlockException.class.getPermittedSubclasses().length);
    }

    @Test
    void aBodyWithAnUnknownExceptionTypeThrowsAtMostException() throws Exception {
        Body<Lease, String, ?> body = Lease::name;
        try (Client client = Client.create("memory://wildcard")) {
            assertEquals("job", client.lock("job").call(body));
        }
    }

    @Test
    void aBodyCanThrowAnyThrowableAsAnAspectsDoes() {
        Throwable thrown = new Throwable();
        try (Client client = Client.create("memory://aspect")) {
            assertSame(thrown, assertThrows(Throwable.class, () -> client.lock("job").call(lease -> {
                throw thrown;
            })));
            assertFalse(client.inspect("job").held());
        }
    }
}
