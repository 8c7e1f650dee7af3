package quorlock.spring.boot;

import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceException;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.hibernate.Session;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;
import org.springframework.transaction.IllegalTransactionStateException;

/** The persistence context of a Hibernate 6 or 7 session. */
final class HibernateEntities implements Entities {
    private final SessionImplementor session;

    private HibernateEntities(SessionImplementor session) {
        this.session = session;
    }

    /** Returns null for another JPA provider. */
    static @Nullable HibernateEntities of(EntityManager manager) {
        return manager.getDelegate() instanceof Session ? new HibernateEntities(manager.unwrap(SessionImplementor.class)) : null;
    }

    /** Spring's proxy for open-in-view answers false to {@code isJoinedToTransaction}, so this asks Hibernate. */
    boolean isInTransaction() {
        return session.isTransactionInProgress();
    }

    /** Leaves out new entities, which nobody else can have changed. */
    private List<Map.Entry<Object, EntityEntry>> loaded() {
        return Arrays.stream(session.getPersistenceContextInternal().reentrantSafeEntityEntries())
                .filter(it -> it.getValue().isExistsInDatabase() && it.getValue().getPersister().isMutable())
                .map(it -> Map.entry(it.getKey(), it.getValue()))
                .toList();
    }

    @Override
    public boolean areLoaded() {
        return !loaded().isEmpty();
    }

    @Override
    public void refuseChanges(LockedMethod method) {
        for (Map.Entry<Object, EntityEntry> each : loaded()) {
            if (isChanged(each.getKey(), each.getValue())) {
                throw new IllegalTransactionStateException(method + " cannot fence its transaction, because an entity "
                        + each.getValue().getEntityName() + " was loaded and changed before the claim: change it inside the method;"
                        + " if this lock does not protect it, flush first");
            }
        }
    }

    private boolean isChanged(Object entity, EntityEntry entry) {
        if (entry.getStatus() == Status.DELETED) {
            return true;
        }
        Object[] before = entry.getLoadedState();
        if (before == null) {
            return false; // It is read-only.
        }
        Object[] now = entry.getPersister().getValues(entity);
        if (entry.getPersister().findDirty(now, before, entity, session) != null) {
            return true;
        }
        return IntStream.range(0, now.length).anyMatch(i -> hasChangedCollection(entry.getPersister().getPropertyTypes()[i], now[i]));
    }

    /** Hibernate does not count a collection's changes as its owner's, and a refresh would drop them. */
    private boolean hasChangedCollection(Type type, @Nullable Object value) {
        if (value instanceof PersistentCollection<?> collection) {
            CollectionEntry entry = session.getPersistenceContextInternal().getCollectionEntry(collection);
            CollectionPersister persister = entry == null ? null : entry.getLoadedPersister();
            // The flag misses a change inside an embedded element.
            return collection.isDirty() || (persister != null && collection.wasInitialized() && !collection.equalsSnapshot(persister));
        }
        if (value != null && type instanceof CompositeType embedded) {
            Object[] parts = embedded.getPropertyValues(value);
            return IntStream.range(0, parts.length).anyMatch(i -> hasChangedCollection(embedded.getSubtypes()[i], parts[i]));
        }
        // The program has replaced Hibernate's collection with its own.
        return type.isCollectionType() && (value instanceof Collection || value instanceof Map);
    }

    @Override
    public void refresh(LockedMethod method, @Nullable Object[] arguments) {
        if (Arrays.stream(arguments).anyMatch(this::isDetached)) {
            method.warnOnce("has a detached entity as an argument. It was read before the claim, so saving it can overwrite a newer"
                    + " update: pass its ID, and load it inside the method");
        }
        translated(() -> {
            // These go first, because a refresh that cascades to a deleted row fails.
            for (Map.Entry<Object, EntityEntry> each : loaded()) {
                if (each.getValue().getPersister().getDatabaseSnapshot(each.getValue().getId(), session) == null) {
                    session.evict(each.getKey());
                }
            }
            loaded().stream().map(Map.Entry::getKey).filter(session::contains).forEach(session::refresh);
        });
    }

    private boolean isDetached(@Nullable Object argument) {
        return argument != null
                && session.getMetamodel().getEntities().stream().anyMatch(type -> type.getJavaType().isInstance(argument))
                && !session.contains(argument)
                && session.getEntityManagerFactory().getPersistenceUnitUtil().getIdentifier(argument) != null;
    }

    @Override
    public void flush() {
        translated(session::flush);
    }

    /** Throws Spring's exceptions, as a commit or a repository would. */
    private static void translated(Runnable work) {
        try {
            work.run();
        } catch (PersistenceException error) {
            throw DataAccessUtils.translateIfNecessary(error, new HibernateJpaDialect());
        }
    }
}
