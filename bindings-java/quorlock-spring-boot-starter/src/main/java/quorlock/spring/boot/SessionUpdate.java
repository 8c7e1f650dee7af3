package quorlock.spring.boot;

import java.util.function.Consumer;
import org.springframework.transaction.IllegalTransactionStateException;

/** Brings the thread's sessions up to date before {@link quorlock.Lock#getOrRun} reads again. {@code SpringReads} finds this class by name. */
final class SessionUpdate implements Consumer<String> {
    /** {@code call} describes the caller for an error. */
    @Override
    public void accept(String call) {
        if (DsTransactions.current() != null) {
            throw new IllegalTransactionStateException(call + " runs in a @DSTransactional transaction, which would commit after the lock's"
                    + " release: call it outside the transaction");
        }
        MyBatisSessions.clearCaches();
        for (HibernateEntities entities : Entities.ofThread(call, "an open session")) {
            entities.update(false);
        }
    }
}
