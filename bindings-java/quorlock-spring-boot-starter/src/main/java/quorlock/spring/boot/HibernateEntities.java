package quorlock.spring.boot;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityNotFoundException;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PersistenceException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.hibernate.CacheMode;
import org.hibernate.FlushMode;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.SessionEventListener;
import org.hibernate.UnresolvableObjectException;
import org.hibernate.dialect.MySQLDialect;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;
import org.springframework.transaction.IllegalTransactionStateException;
import quorlock.ConflictException;

/**
 * The persistence context of a Hibernate 6 or 7 session.
 *
 * <p>A refresh replaces an entity's collections and embedded objects, and Hibernate ignores later changes to the old ones. So this
 * refreshes only the entities that differ from the database, and fails the commit if the program has changed what was replaced.
 */
final class HibernateEntities implements Entities {
    private static final int IDS_PER_QUERY = 500;

    private final SessionImplementor session;

    private HibernateEntities(SessionImplementor session) {
        this.session = session;
    }

    /** Returns null for another JPA provider. */
    static @Nullable Entities of(EntityManager manager) {
        return manager.getDelegate() instanceof Session ? new HibernateEntities(manager.unwrap(SessionImplementor.class)) : null;
    }

    /** Spring's proxy for open-in-view answers false to {@code isJoinedToTransaction}, so this asks Hibernate. */
    @Override
    public boolean isInTransaction() {
        return session.isTransactionInProgress();
    }

    /** Leaves out the new entities that are not inserted yet. */
    private List<LoadedEntity> loaded() {
        LockedTransaction transaction = LockedTransaction.current();
        Set<Object> inserted = transaction == null ? Collections.emptySet() : transaction.inserted.toSet();
        return Arrays.stream(session.getPersistenceContextInternal().reentrantSafeEntityEntries())
                .filter(it -> it.getValue().isExistsInDatabase())
                .map(it -> new LoadedEntity(session, it.getKey(), it.getValue(), inserted.contains(it.getKey())))
                .toList();
    }

    @Override
    public boolean areLoaded() {
        return !loaded().isEmpty();
    }

    @Override
    public void check(LockedMethod method, @Nullable Object[] arguments, boolean mayRefresh) {
        if (Arrays.stream(arguments).anyMatch(this::isDetached)) {
            method.warnOnce("has a detached entity as an argument. It was read before the claim, so saving it can overwrite a newer"
                    + " update: pass its ID, and load it inside the method");
        }
        for (LoadedEntity entity : loaded()) {
            if (entity.isNew()) {
                continue;
            }
            if (!mayRefresh) {
                throw new IllegalTransactionStateException(method + " cannot fence its transaction, because an entity "
                        + entity.entry().getEntityName() + " was loaded before the claim (quorlock.fence.loaded-entities=refuse): put"
                        + " @WithLock(fenced = true) on the method that begins the transaction, with a list of names if it needs several locks,"
                        + " and read inside it. If the request has loaded the entity earlier, set spring.jpa.open-in-view=false");
            }
            entity.change().ifPresent(change -> {
                throw new IllegalTransactionStateException(method + " cannot fence its transaction, because an entity "
                        + entity.entry().getEntityName() + " was loaded and changed before the claim (" + change + "): change it inside"
                        + " the method; if this lock does not protect it, flush first");
            });
        }
    }

    @Override
    public void refresh(LockedCall call, LockedTransaction transaction) {
        List<LoadedEntity> loaded = loaded();
        if (!loaded.isEmpty()) {
            List<Runnable> versionChecks =
                    loaded.stream().filter(entity -> entity.persister().isVersioned()).map(entity -> checkVersion(call, entity)).toList();
            translated(() -> refresh(call.method, loaded, transaction));
            versionChecks.forEach(Runnable::run);
        }
    }

    /** Returns what to run after the refresh. If the method does not write an entity, its version probably protects the caller's write. */
    private Runnable checkVersion(LockedCall call, LoadedEntity entity) {
        Object before = entity.version();
        return () -> {
            Object refreshed = entity.version();
            if (Objects.equals(before, refreshed)) {
                return;
            }
            EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity.instance());
            call.afterFlush.add(() -> {
                if (entry.isExistsInDatabase() && Objects.equals(refreshed, entity.version())) {
                    call.method.warnOnce("has refreshed the @Version of an outdated " + entity.entry().getEntityName() + ", so optimistic"
                            + " locking no longer protects what its caller has checked: take the lock before the first read, or check again");
                }
            });
        };
    }

    private void refresh(LockedMethod method, List<LoadedEntity> loaded, LockedTransaction transaction) {
        Differences differences = compare(loaded);
        if (differences.deleted.isEmpty() && differences.outdated.isEmpty()) {
            return;
        }
        List<Runnable> guards =
                loaded.stream().flatMap(entity -> entity.parts().map(part -> guard(method, entity, part, transaction))).toList();
        for (LoadedEntity entity : differences.deleted) {
            session.evict(entity.instance());
            refuseChange(transaction, entity::contents, method, "the claim has detached a " + entity.entry().getEntityName()
                    + " that is deleted or hidden by a restriction, and it was changed afterwards");
        }
        // Both calls cascade: the eviction perhaps to an entity that still exists, and the refresh to a deleted one.
        if (!Stream.concat(differences.same.stream(), differences.outdated.stream()).allMatch(entity -> session.contains(entity.instance()))) {
            throw conflict(method, "an entity that was loaded before the claim has been deleted");
        }
        try {
            differences.outdated.forEach(this::reload);
        } catch (EntityNotFoundException | UnresolvableObjectException deleted) {
            throw conflict(method, "an entity that was loaded before the claim has been deleted");
        }
        for (LoadedEntity entity : differences.newer) {
            if (entity.isRefreshedOrEvicted()) {
                throw conflict(method, "the refresh of an outdated entity has cascaded to a new or locked " + entity.entry().getEntityName());
            }
        }
        guards.forEach(Runnable::run);
    }

    private void reload(LoadedEntity entity) {
        if (needsLockingRead(entity)) {
            LockModeType lock = entity.rowLock();
            // Hibernate uses a plain read for a row that it knows to be locked.
            session.getPersistenceContextInternal().getEntry(entity.instance()).setLockMode(LockMode.READ);
            session.refresh(entity.instance(), lock);
        } else {
            session.refresh(entity.instance());
        }
    }

    /** At MySQL's REPEATABLE READ, a locking read returns the newest row, but a plain one returns the older snapshot. */
    private boolean needsLockingRead(LoadedEntity entity) {
        return entity.rowLock() != LockModeType.NONE && session.getJdbcServices().getDialect() instanceof MySQLDialect;
    }

    /** The {@code newer} entities are ahead of what a refresh would read. */
    private record Differences(List<LoadedEntity> deleted, List<LoadedEntity> same, List<LoadedEntity> outdated, List<LoadedEntity> newer) {}

    /** Loads the entities again in a second session on the same connection. */
    private Differences compare(List<LoadedEntity> loaded) {
        Differences found = new Differences(new ArrayList<>(), new ArrayList<>(), new ArrayList<>(), new ArrayList<>());
        List<LoadedEntity> locked = new ArrayList<>();
        try (Session current = ((Session) session).sessionWithOptions().connection().openSession()) {
            current.setCacheMode(CacheMode.IGNORE);
            current.setHibernateFlushMode(FlushMode.MANUAL);
            loaded.stream().collect(Collectors.groupingBy(LoadedEntity::persister)).forEach((type, entities) -> prefetch(current, type, entities));
            for (LoadedEntity entity : loaded) {
                if (entity.isNew() && (entity.isPartlyInserted() || entity.change().isPresent())) {
                    found.newer.add(entity);
                    continue;
                }
                Object row = current.find(entity.persister().getMappedClass(), entity.entry().getId());
                boolean differs = row == null || entity.differsFrom(row);
                if (differs && needsLockingRead(entity)) {
                    locked.add(entity);
                } else {
                    (row == null ? found.deleted : differs ? found.outdated : found.same).add(entity);
                }
            }
            // These come last, so that no plain refresh cascades to them afterwards.
            for (LoadedEntity entity : locked) {
                current.clear();
                Object row = current.find(entity.persister().getMappedClass(), entity.entry().getId(), entity.rowLock());
                (row == null ? found.deleted : entity.differsFrom(row) ? found.outdated : found.newer).add(entity);
            }
        }
        return found;
    }

    private static void prefetch(EntityManager current, EntityPersister type, List<LoadedEntity> entities) {
        if (entities.size() == 1 || type.getIdentifierType().isComponentType()) {
            return;
        }
        List<Object> ids = entities.stream().map(entity -> entity.entry().getId()).toList();
        for (int start = 0; start < ids.size(); start += IDS_PER_QUERY) {
            current.createQuery("select e from " + type.getEntityName() + " e where id(e) in :ids", Object.class)
                    .setParameter("ids", ids.subList(start, Math.min(start + IDS_PER_QUERY, ids.size())))
                    .getResultList();
        }
    }

    /** Returns what to run after the refresh. If that has replaced {@code part}, the program must not change the old object. */
    private Runnable guard(LockedMethod method, LoadedEntity entity, LoadedEntity.Part part, LockedTransaction transaction) {
        Object old = part.value();
        boolean isChangeable = part.type().isMutable() || part.type().isCollectionType();
        return () -> {
            if (old != null && isChangeable && entity.parts().noneMatch(now -> now.value() == old)) {
                refuseChange(transaction, () -> new Contents(session).of(part.type(), old), method, "the claim has refreshed an outdated "
                        + entity.entry().getEntityName() + ", and one of its former collections or values was changed afterwards");
            }
        };
    }

    /** Fails the commit if {@code contents} change from now on, because Hibernate would not save that. */
    private void refuseChange(LockedTransaction transaction, Supplier<@Nullable Object> contents, LockedMethod method, String reason) {
        AtomicReference<@Nullable Object> known = new AtomicReference<>(contents.get());
        Runnable check = () -> {
            Object now = contents.get();
            // Each change is reported once, so that a retry in the same session can succeed.
            if (!Objects.equals(known.getAndSet(now), now)) {
                throw conflict(method, reason);
            }
        };
        transaction.checkBeforeCommit(check);
        session.addEventListeners(new BeforeFlush(check));
    }

    /** With open-in-view, the session has later transactions. */
    @SuppressWarnings("serial")
    private record BeforeFlush(Runnable check) implements SessionEventListener {
        @Override
        public void flushStart() {
            check.run();
        }
    }

    private static ConflictException conflict(LockedMethod method, String reason) {
        return new ConflictException("cannot complete the transaction of " + method + ": " + reason + "; retry the whole transaction");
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
