package quorlock.spring.boot;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** The thread's JPA entities. They answer reads without the database, so they may be older than the lock. JPA and Hibernate may be absent. */
final class Entities {
    private static final boolean HAS_JPA = isPresent("org.springframework.orm.jpa.EntityManagerHolder") && isPresent("jakarta.persistence.EntityManager");
    private static final boolean HAS_HIBERNATE = HAS_JPA && isPresent("org.hibernate.Session");

    private Entities() {}

    private static boolean isPresent(String name) {
        return ClassUtils.isPresent(name, Entities.class.getClassLoader());
    }

    static boolean isHolder(Object resource) {
        return HAS_JPA && resource instanceof EntityManagerHolder;
    }

    /** Checks the merges of locked methods' arguments, if {@code bean} is an {@code EntityManagerFactory}. */
    static void watchArguments(@Nullable Object bean, Set<Class<?>> parameterTypes) {
        if (bean != null && HAS_HIBERNATE && !parameterTypes.isEmpty()) {
            DetachedArguments.watch(bean, parameterTypes);
        }
    }

    /** Returns the thread's persistence contexts. With open-in-view, it has one outside a transaction too. */
    static List<HibernateEntities> ofThread(LockedMethod method) {
        return ofThread(method.toString(), method.isFenced() ? "fenced = true" : null);
    }

    /** {@code call} describes the caller. If {@code needsHibernate} names a reason, another JPA provider is an error. */
    static List<HibernateEntities> ofThread(String call, @Nullable String needsHibernate) {
        List<HibernateEntities> found = new ArrayList<>();
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (HAS_JPA && resource instanceof EntityManagerHolder holder) {
                HibernateEntities hibernate = HAS_HIBERNATE ? HibernateEntities.of(holder.getEntityManager(), call) : null;
                if (hibernate != null) {
                    found.add(hibernate);
                } else if (needsHibernate != null) {
                    // JPA itself cannot list the loaded entities.
                    throw new IllegalTransactionStateException(call + " has " + needsHibernate + ", which supports only Hibernate as the JPA provider");
                }
            }
        }
        return found;
    }
}
