package quorlock.spring.boot;

import java.util.Map;
import java.util.WeakHashMap;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The values that an entity's row had when that object was last loaded or saved. A save that is rolled back does not count. */
final class KnownRow {
    private volatile RowValues values;

    KnownRow(RowValues loaded) {
        values = loaded;
    }

    RowValues values() {
        return values;
    }

    void recordUpdate(RowValues written) {
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            Rollback.ofTransaction().before.putIfAbsent(this, values);
        }
        values = written;
    }

    /** Restores the values from before one transaction, so that the program can retry with the same object. */
    private static final class Rollback implements TransactionSynchronization {
        /** The keys are weak, so that a batch job can still free its entities by clearing the session. */
        private final Map<KnownRow, RowValues> before = new WeakHashMap<>();

        static Rollback ofTransaction() {
            for (TransactionSynchronization registered : TransactionSynchronizationManager.getSynchronizations()) {
                if (registered instanceof Rollback rollback) {
                    return rollback;
                }
            }
            Rollback created = new Rollback();
            TransactionSynchronizationManager.registerSynchronization(created);
            return created;
        }

        @Override
        public void afterCompletion(int status) {
            if (status != STATUS_COMMITTED) {
                before.forEach((row, values) -> row.values = values);
            }
        }
    }
}
