package quorlock.spring.boot;

import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ties a method's lock to its transaction, and fences that. It follows Spring's transaction interceptor. */
final class ClaimInterceptor implements MethodInterceptor {
    private final Supplier<Fences> fences;

    ClaimInterceptor(Supplier<Fences> fences) {
        this.fences = fences;
    }

    @Override
    public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
        LockedCall call = LockedCall.innermost();
        LockedMethod method = call.method;
        LockedTransaction transaction = LockedTransaction.current();
        boolean joins = transaction != null && transaction.equals(call.callers);
        if (!method.isFenced()) {
            warnOfEarlierReads(call, joins);
            if (transaction != null) {
                transaction.keepLock(call);
            }
            return invocation.proceed();
        }
        if (transaction == null || TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            throw new IllegalTransactionStateException(method + " has fenced = true, but runs "
                    + (transaction == null ? "without a transaction: add @Transactional" : "in a read-only transaction, and a claim writes"));
        }
        transaction.keepLock(call);
        fences.get().claim(call, transaction, invocation.getArguments());
        call.fenced = transaction;
        Object result = invocation.proceed();
        if (joins) {
            // The next claim in this transaction would refuse unflushed changes, although this one covers them.
            Entities.inTransaction().forEach(Entities::flush);
        }
        return result;
    }

    /** Whatever a nested call could have read earlier, it has read under the same lock. */
    private static void warnOfEarlierReads(LockedCall call, boolean joins) {
        if (call.isNested() || TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            return;
        }
        if (joins) {
            call.method.warnOnce("runs in its caller's transaction, which may have read outdated data before the lock was acquired:"
                    + " set fenced = true, or take the lock before that transaction begins");
        } else if (Entities.inTransaction().stream().anyMatch(Entities::areLoaded)) {
            call.method.warnOnce("may see outdated entities, because the transaction's EntityManager has loaded some before the lock was"
                    + " acquired: set fenced = true, which refreshes them, or set spring.jpa.open-in-view=false");
        }
    }
}
