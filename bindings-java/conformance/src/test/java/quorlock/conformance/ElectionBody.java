package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import quorlock.Client;
import quorlock.Election;
import quorlock.FenceGate;
import quorlock.Lease;
import quorlock.LockLostException;
import quorlock.StaleFenceException;

/** The body of a {@code run} step, which ends each term as the scenario lists. */
final class ElectionBody {
    private final Client client;
    private final List<String> endings;
    private final AtomicInteger terms = new AtomicInteger();

    private static final class OwnException extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    ElectionBody(Client client, List<String> endings) {
        this.client = client;
        this.endings = endings;
    }

    String run(Election election, Api api) {
        String result;
        try {
            result = api.call(() -> election.call(this::lead), () -> election.callAsync(this::leadAsync));
        } catch (OwnException expected) {
            result = "failed";
        }
        return terms.get() + "," + result;
    }

    private String lead(Lease lease) {
        String ending = endings.get(terms.getAndIncrement());
        if (breaksLock(ending)) {
            client.breakLock(lease.name());
        }
        if (awaitsLoss(ending)) {
            // The signal of a loss is an interrupt.
            InterruptedException interrupt = assertThrows(InterruptedException.class, () -> new CountDownLatch(1).await());
            if (ending.equals("stopped")) {
                throw new IllegalStateException(interrupt);
            }
        }
        return end(ending, lease);
    }

    private CompletableFuture<String> leadAsync(Lease lease) {
        String ending = endings.get(terms.getAndIncrement());
        CompletableFuture<?> work = breaksLock(ending) ? client.breakLockAsync(lease.name()) : CompletableFuture.completedFuture(null);
        if (awaitsLoss(ending)) {
            work = work.thenCompose(fence -> lease.lost());
        }
        return work.thenApply(ignored -> end(ending, lease));
    }

    private static boolean breaksLock(String ending) {
        return !ending.equals("done") && !ending.equals("fails");
    }

    private static boolean awaitsLoss(String ending) {
        return breaksLock(ending) && !ending.equals("unseen");
    }

    private static String end(String ending, Lease lease) {
        return switch (ending) {
            case "done", "unseen", "late" -> ending;
            case "fails", "fails-late" -> throw new OwnException();
            case "stopped" -> throw new CancellationException();
            case "told" -> throw assertThrows(LockLostException.class, lease::ensureHeld);
            case "stale" -> {
                FenceGate gate = new FenceGate(1);
                gate.admit(lease.name(), lease.fence() + 1);
                throw assertThrows(StaleFenceException.class, () -> gate.admit(lease.name(), lease.fence()));
            }
            default -> throw new IllegalArgumentException("unknown ending: " + ending);
        };
    }
}
