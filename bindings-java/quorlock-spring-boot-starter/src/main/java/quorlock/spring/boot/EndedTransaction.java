package quorlock.spring.boot;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.support.ResourceHolderSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * A transaction that has ended but is still bound to the thread, as in an after-commit listener. A method that joined it would lose its
 * writes, and Spring would only log a refusal. So it is unbound during the call, and the method begins its own.
 */
record EndedTransaction(
        Map<Object, Object> resources, @Nullable List<TransactionSynchronization> callbacks, @Nullable LockedTransaction locked, boolean isActive)
        implements AutoCloseable {
    /** Returns null if the thread has no such transaction. */
    static @Nullable EndedTransaction unbind() {
        // Synchronization ends between `afterCommit` and `afterCompletion`, where listeners run.
        boolean isSynchronizing = TransactionSynchronizationManager.isSynchronizationActive();
        LockedTransaction locked = isSynchronizing ? LockedTransaction.committed() : null;
        if (isSynchronizing && locked == null) {
            return null;
        }
        // The open transactions of Kafka and JMS have no synchronization either.
        Map<Object, Object> sql = new HashMap<>(TransactionSynchronizationManager.getResourceMap());
        sql.entrySet().removeIf(it -> !(it.getKey() instanceof DataSource || Entities.isHolder(it.getValue())));
        if (sql.values().stream().noneMatch(it -> it instanceof ResourceHolderSupport holder && holder.isSynchronizedWithTransaction())) {
            return null;
        }
        EndedTransaction ended = new EndedTransaction(sql, isSynchronizing ? TransactionSynchronizationManager.getSynchronizations() : null, locked,
                TransactionSynchronizationManager.isActualTransactionActive());
        sql.keySet().forEach(TransactionSynchronizationManager::unbindResource);
        TransactionSynchronizationManager.setActualTransactionActive(false);
        if (locked != null) {
            locked.suspend();
            TransactionSynchronizationManager.clearSynchronization();
        }
        return ended;
    }

    @Override
    public void close() {
        resources.forEach(TransactionSynchronizationManager::bindResource);
        TransactionSynchronizationManager.setActualTransactionActive(isActive);
        if (locked != null && callbacks != null) {
            TransactionSynchronizationManager.initSynchronization();
            callbacks.forEach(TransactionSynchronizationManager::registerSynchronization);
            locked.resume();
        }
    }
}
