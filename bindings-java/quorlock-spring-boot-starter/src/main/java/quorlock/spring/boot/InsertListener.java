package quorlock.spring.boot;

import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerRegistrationException;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.PostInsertEvent;
import org.hibernate.event.spi.PostInsertEventListener;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;

/**
 * Records which entities a transaction has inserted, for {@code loaded-entities=refuse}. It changes nothing.
 *
 * <p>In Hibernate's session, they look like entities that were loaded and updated. Those can be outdated, even in a row that is locked.
 */
final class InsertListener implements PostInsertEventListener {
    private InsertListener() {}

    /** Ignores a bean that is not a Hibernate factory. */
    static void register(Object bean) {
        Object target = bean instanceof EntityManagerFactoryInfo spring ? spring.getNativeEntityManagerFactory() : bean;
        if (target instanceof SessionFactoryImplementor factory) {
            try {
                factory.getEventEngine().getListenerRegistry().appendListeners(EventType.POST_INSERT, new InsertListener());
            } catch (EventListenerRegistrationException duplicate) {
                // Another bean stands for the same factory.
            }
        }
    }

    @Override
    public void onPostInsert(PostInsertEvent event) {
        LockedTransaction transaction = LockedTransaction.current();
        if (transaction != null) {
            transaction.inserted.add(event.getEntity());
        }
    }

    @Override
    public boolean requiresPostCommitHandling(EntityPersister persister) {
        return false;
    }
}
