package quorlock.spring.boot;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** The entities that a transaction has in memory. They answer reads without the database, so they may be older than the lock. */
interface Entities {
    /** Returns the thread's persistence contexts. With open-in-view, it has one outside a transaction too. */
    static List<Entities> ofThread() {
        return Jpa.IS_PRESENT ? Jpa.ofThread() : List.of();
    }

    static List<Entities> inTransaction() {
        return ofThread().stream().filter(Entities::isInTransaction).toList();
    }

    /** Lets claims recognize the new entities of {@code bean}, if it is an {@code EntityManagerFactory}. */
    static void watchInserts(@Nullable Object bean) {
        if (bean != null && Jpa.IS_PRESENT && Jpa.HAS_HIBERNATE) {
            InsertListener.register(bean);
        }
    }

    boolean isInTransaction();

    boolean areLoaded();

    /** Throws if an entity was loaded before the claim, and either has a change or must not be refreshed. */
    void check(LockedMethod method, @Nullable Object[] arguments, boolean mayRefresh);

    void refresh(LockedCall call, LockedTransaction transaction);

    void flush();

    /** Refers to JPA and Hibernate only if the application has them. */
    final class Jpa {
        private static final boolean IS_PRESENT = isPresent("org.springframework.orm.jpa.EntityManagerHolder")
                && isPresent("jakarta.persistence.EntityManager");
        private static final boolean HAS_HIBERNATE = isPresent("org.hibernate.Session");

        private Jpa() {}

        private static boolean isPresent(String name) {
            return ClassUtils.isPresent(name, Jpa.class.getClassLoader());
        }

        private static List<Entities> ofThread() {
            List<Entities> found = new ArrayList<>();
            for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
                if (resource instanceof EntityManagerHolder holder) {
                    Entities hibernate = HAS_HIBERNATE ? HibernateEntities.of(holder.getEntityManager()) : null;
                    found.add(Objects.requireNonNullElseGet(hibernate, OtherProvider::new));
                }
            }
            return found;
        }
    }

    /** JPA itself cannot list the loaded entities. */
    final class OtherProvider implements Entities {
        @Override
        public boolean isInTransaction() {
            return true;
        }

        @Override
        public boolean areLoaded() {
            return false;
        }

        @Override
        public void check(LockedMethod method, @Nullable Object[] arguments, boolean mayRefresh) {
            throw new IllegalTransactionStateException(method + " has fenced = true, which supports only Hibernate as the JPA provider");
        }

        @Override
        public void refresh(LockedCall call, LockedTransaction transaction) {}

        @Override
        public void flush() {}
    }
}
