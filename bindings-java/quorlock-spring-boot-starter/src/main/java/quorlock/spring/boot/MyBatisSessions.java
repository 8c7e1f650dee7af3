package quorlock.spring.boot;

import org.mybatis.spring.SqlSessionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** The thread's MyBatis sessions. Each answers a repeated query from its local cache, which may be older than the lock. */
final class MyBatisSessions {
    private static final boolean IS_PRESENT = ClassUtils.isPresent("org.mybatis.spring.SqlSessionHolder", MyBatisSessions.class.getClassLoader());

    private MyBatisSessions() {}

    static void clearCaches() {
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (IS_PRESENT && resource instanceof SqlSessionHolder holder) {
                holder.getSqlSession().clearCache();
            }
        }
    }
}
