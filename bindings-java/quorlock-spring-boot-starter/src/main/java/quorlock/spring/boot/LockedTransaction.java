package quorlock.spring.boot;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.core.Ordered;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import quorlock.Lease;
import quorlock.QuorlockException;
import quorlock.Sql;
import quorlock.TransactionOutcome;

/** The leases and claims of one Spring transaction. It keeps the locks until the transaction has ended. */
final class LockedTransaction implements TransactionSynchronization {
    /** The thread's transactions that have not ended. All but one are suspended. */
    private static final ThreadLocal<@Nullable List<LockedTransaction>> OPEN = new ThreadLocal<>();

    private final List<LockedTransaction> open;
    private final Map<List<String>, Lease> leases = new LinkedHashMap<>();
    private final Set<Claim> claims = new HashSet<>();
    private final Set<String> fencedNames = new HashSet<>();
    private boolean isSuspended;
    private boolean isCommitting;

    private record Claim(DataSource database, String name) {}

    private LockedTransaction(List<LockedTransaction> open) {
        this.open = open;
    }

    /** Returns null if no transaction is active. */
    static @Nullable LockedTransaction current() {
        if (!TransactionSynchronizationManager.isActualTransactionActive() || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return null;
        }
        List<LockedTransaction> open = Objects.requireNonNullElseGet(OPEN.get(), ArrayList::new);
        return open.stream().filter(it -> !it.isSuspended).findAny().orElseGet(() -> {
            LockedTransaction created = new LockedTransaction(open);
            TransactionSynchronizationManager.registerSynchronization(created);
            open.add(created);
            OPEN.set(open);
            return created;
        });
    }

    /** Enters the call's lock once more, which needs no server. The last lease to end releases it. */
    void keepLock(LockedCall call) {
        if (!leases.containsKey(call.names)) {
            leases.put(call.names, call.lock.acquireUninterruptibly());
        }
    }

    /** Returns whether this transaction has claimed all of the call's locks before. Throws if a claim would wait for this thread. */
    boolean beforeClaim(LockedCall call, DataSource database) {
        List<Claim> wanted = call.names.stream().map(name -> new Claim(database, name)).toList();
        if (open.stream().anyMatch(it -> it.isSuspended && !Collections.disjoint(it.claims, wanted))) {
            throw new IllegalTransactionStateException(call.method + " cannot fence a new transaction for " + call.names + ", because it"
                    + " would wait for its caller's suspended one, which has the same lock: use Propagation.REQUIRED, not REQUIRES_NEW");
        }
        return claims.containsAll(wanted);
    }

    void afterClaim(LockedCall call, DataSource database) {
        call.names.forEach(name -> claims.add(new Claim(database, name)));
        fencedNames.addAll(call.names);
    }

    /** The program's own callbacks may begin another transaction, so this one must have ended by then. */
    @Override
    public int getOrder() {
        return Ordered.HIGHEST_PRECEDENCE;
    }

    @Override
    public void suspend() {
        isSuspended = true;
    }

    @Override
    public void resume() {
        isSuspended = false;
    }

    /** Without a claim, only the lease protects the commit. */
    @Override
    public void beforeCommit(boolean readOnly) {
        leases.forEach((names, lease) -> {
            if (!fencedNames.containsAll(names)) {
                lease.ensureHeld();
            }
        });
        isCommitting = true;
    }

    @Override
    public void afterCommit() {
        claims.clear();
    }

    @Override
    public void afterCompletion(int status) {
        open.remove(this);
        if (open.isEmpty()) {
            OPEN.remove();
        }
        // Spring also reports a rollback after a commit whose reply was lost.
        TransactionOutcome failure = status == STATUS_ROLLED_BACK && !isCommitting ? TransactionOutcome.ROLLED_BACK : TransactionOutcome.UNKNOWN;
        leases.forEach((names, lease) -> {
            try (lease) {
                if (fencedNames.containsAll(names)) {
                    Sql.recordOutcome(lease, status == STATUS_COMMITTED ? TransactionOutcome.COMMITTED : failure);
                }
            } catch (QuorlockException lost) {
                // The client has logged the loss, and Spring passes no exception from here to the caller.
            }
        });
    }
}
