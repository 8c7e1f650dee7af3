package quorlock.spring.boot;

import jakarta.persistence.CacheRetrieveMode;
import jakarta.persistence.CacheStoreMode;
import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.hibernate.CacheMode;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;

/** The entities that a Hibernate 6 or 7 session has loaded before {@code call} got its lock. */
record HibernateEntities(SessionImplementor session, String call) {
    private static final int IDS_PER_QUERY = 500;

    /** Returns null for another JPA provider. */
    static @Nullable HibernateEntities of(EntityManager manager, String call) {
        return manager.getDelegate() instanceof Session ? new HibernateEntities(manager.unwrap(SessionImplementor.class), call) : null;
    }

    /** Leaves out the new entities that are not inserted yet, and the enhanced proxies that have no state yet. */
    private List<Map.Entry<Object, EntityEntry>> loaded() {
        return Arrays.stream(session.getPersistenceContextInternal().reentrantSafeEntityEntries())
                .filter(it -> it.getValue().isExistsInDatabase() && Hibernate.isInitialized(it.getKey()))
                .toList();
    }

    /**
     * Brings the entities up to date, or throws {@link quorlock.ConflictException} and changes none.
     *
     * @param readsOldSnapshot whether the rows that the transaction sees may be older than the entities
     */
    void update(boolean readsOldSnapshot) {
        List<Map.Entry<Object, EntityEntry>> loaded = loaded();
        if (loaded.isEmpty()) {
            return;
        }
        CacheMode cacheMode = session.getCacheMode();
        // PostgreSQL reads a @Lob only in a transaction, and a locked facade has none.
        boolean autoCommits = session.doReturningWork(Connection::getAutoCommit);
        try (Session current = ((Session) session).sessionWithOptions().connection().openSession()) {
            session.doWork(connection -> setAutoCommit(connection, false));
            // A changed association loads its target into the program's session.
            session.setCacheMode(CacheMode.IGNORE);
            // Unlike `setCacheMode`, these also apply to `find`.
            current.setProperty("jakarta.persistence.cache.retrieveMode", CacheRetrieveMode.BYPASS);
            current.setProperty("jakarta.persistence.cache.storeMode", CacheStoreMode.BYPASS);
            current.setHibernateFlushMode(FlushMode.MANUAL);
            loaded.stream().map(Map.Entry::getValue).collect(Collectors.groupingBy(EntityEntry::getPersister))
                    .forEach((type, entries) -> prefetch(current, type, entries));
            SessionImplementor rows = current.unwrap(SessionImplementor.class);
            List<Runnable> updates = new ArrayList<>();
            loaded.forEach(it -> updates.add(new EntityUpdate(session, rows, call, it.getKey(), it.getValue(), readsOldSnapshot).prepare()));
            updates.forEach(Runnable::run);
        } catch (PersistenceException error) {
            throw DataAccessUtils.translateIfNecessary(error, new HibernateJpaDialect());
        } finally {
            session.setCacheMode(cacheMode);
            session.doWork(connection -> setAutoCommit(connection, autoCommits));
        }
    }

    /** Some drivers send a statement even if the mode stays. */
    private static void setAutoCommit(Connection connection, boolean autoCommit) throws SQLException {
        if (connection.getAutoCommit() != autoCommit) {
            connection.setAutoCommit(autoCommit);
        }
    }

    private static void prefetch(EntityManager current, EntityPersister type, List<EntityEntry> entries) {
        if (entries.size() == 1 || type.getIdentifierType().isComponentType()) {
            return;
        }
        List<Object> ids = entries.stream().map(EntityEntry::getId).toList();
        for (int start = 0; start < ids.size(); start += IDS_PER_QUERY) {
            current.createQuery("select e from " + type.getEntityName() + " e where id(e) in :ids", Object.class)
                    .setParameter("ids", ids.subList(start, Math.min(start + IDS_PER_QUERY, ids.size())))
                    .getResultList();
        }
    }
}
