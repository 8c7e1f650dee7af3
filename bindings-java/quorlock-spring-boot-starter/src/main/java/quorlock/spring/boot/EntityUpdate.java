package quorlock.spring.boot;

import jakarta.persistence.EntityManager;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.hibernate.Hibernate;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SelfDirtinessTracker;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;
import quorlock.ConflictException;

/**
 * Copies the changed columns of one row into its entity. Any other difference from the database is a conflict.
 *
 * <p>It is a three-way merge of what Hibernate has {@code loaded}, what the entity has {@code now}, and what is {@code stored}.
 * {@code Session.refresh} would also reset the version, discard the program's changes, replace collections and cascade.
 */
final class EntityUpdate {
    private static final Object UNFETCHED = LazyPropertyInitializer.UNFETCHED_PROPERTY;

    private final SessionImplementor session;
    private final SessionImplementor rows;
    private final String call;
    private final Object entity;
    private final EntityEntry entry;
    private final EntityPersister persister;
    private final Contents contents;

    /** Whether this transaction has written the row. It then sees the newest one, and a difference may come from the database itself. */
    private final boolean isOwn;

    private final List<Runnable> steps = new ArrayList<>();
    private boolean mayChange;

    /** Whether a step does more than adopt the database's form of a value that this transaction has written. */
    private boolean runsCallbacks;

    /** The setters of one property: in the entity or an embedded object, and in Hibernate's copy of that. */
    private record Setters(Consumer<@Nullable Object> now, Consumer<@Nullable Object> loaded) {}

    /** {@code rows} is a second session on the same connection. */
    EntityUpdate(SessionImplementor session, SessionImplementor rows, String call, Object entity, EntityEntry entry, boolean readsOldSnapshot) {
        this.session = session;
        this.rows = rows;
        this.call = call;
        this.entity = entity;
        this.entry = entry;
        persister = entry.getPersister();
        contents = new Contents(session.getFactory());
        isOwn = entry.getLockMode() == LockMode.WRITE;
        // Without a version column, optimistic locking compares the loaded values.
        mayChange = (isOwn || !readsOldSnapshot) && entry.getStatus() != Status.DELETED && !persister.optimisticLockStyle().isAllOrDirty();
    }

    /** Throws on a conflict. Otherwise it returns the update, and has changed nothing yet. */
    @SuppressWarnings("ReferenceEquality") // UNFETCHED is a marker.
    Runnable prepare() {
        Object row = Hibernate.unproxy(((EntityManager) rows).find(persister.getMappedClass(), entry.getId()));
        if (row == null && isOwn) {
            return () -> {}; // A restriction hides it.
        }
        if (row == null || row.getClass() != entity.getClass()) {
            throw conflict(persister.getEntityName() + " has been deleted");
        }
        // The version protects what the caller has checked.
        if (persister.isVersioned() && !contents.isSame(persister.getVersionType(), entry.getVersion(), persister.getVersion(row))) {
            throw conflict("the @Version of " + persister.getEntityName() + " has changed");
        }
        Object[] now = persister.getValues(entity);
        Object[] loaded = Objects.requireNonNullElseGet(entry.getLoadedState(), now::clone); // A read-only entity has no such copy.
        Object[] stored = Objects.requireNonNullElseGet(rows.getPersistenceContextInternal().getEntry(row).getLoadedState(), () -> persister.getValues(row));
        Type[] types = persister.getPropertyTypes();
        // A @PostLoad method that rewrites a column, as by decrypting it, must not run twice.
        Object[] afterCallbacks = persister.getValues(row);
        int[] properties = IntStream.range(0, now.length).filter(i -> !Contents.isSynthetic(persister.getPropertyNames()[i])).toArray();
        mayChange &= IntStream.of(properties)
                .allMatch(i -> stored[i] == UNFETCHED || afterCallbacks[i] == UNFETCHED || contents.isSame(types[i], stored[i], afterCallbacks[i]));
        IntStream.of(properties).filter(i -> loaded[i] != UNFETCHED).forEach(i -> {
            String name = persister.getPropertyNames()[i];
            Object value = stored[i] == UNFETCHED ? ((LazyPropertyInitializer) persister).initializeLazyProperty(name, row, rows) : stored[i];
            // Hibernate does not write the inverse side of a one-to-one, so it does not update its copy either.
            boolean isInverse = types[i].isEntityType() && !persister.getPropertyUpdateability()[i];
            Object before = isInverse && contents.isSame(types[i], now[i], value) ? now[i] : loaded[i];
            merge(name, types[i], before, now[i], value, new Setters(it -> persister.setValue(entity, i, it), it -> loaded[i] = it));
        });
        if (runsCallbacks) {
            int[] columns = IntStream.of(properties).filter(i -> loaded[i] != UNFETCHED && !types[i].isCollectionType()).toArray();
            checkCallbacks(row, columns, loaded, now);
        }
        return steps.isEmpty() ? () -> {} : this::apply;
    }

    /** Tries the {@code @PostLoad} methods on the {@code row}. One that remembers the loaded values, as for an audit log, must not run again. */
    private void checkCallbacks(Object row, int[] columns, Object[] loaded, Object[] now) {
        Type[] types = persister.getPropertyTypes();
        IntConsumer copy = i -> persister.setValue(row, i, types[i].deepCopy(now[i], session.getFactory()));
        int[] unflushed = IntStream.of(columns).filter(i -> !contents.isSame(types[i], loaded[i], now[i])).toArray();
        IntStream.of(unflushed).forEach(copy);
        boolean readsUnflushed = unflushed.length > 0 && LoadCallbacks.changeFields(rows, row);
        IntStream.of(columns).forEach(copy);
        if (readsUnflushed || LoadCallbacks.wouldOverwrite(rows, row, entity)) {
            throw conflict(persister.getEntityName() + " has changed, and its @PostLoad method cannot run again after your own change");
        }
    }

    private void merge(String name, Type type, @Nullable Object loaded, @Nullable Object now, @Nullable Object stored, Setters setters) {
        if (type instanceof CollectionType collection) {
            mergeCollection(name, collection, Objects.requireNonNullElseGet(tracked(now), () -> Objects.requireNonNullElse(loaded, UNFETCHED)), stored);
        } else if (Contents.isEmbedded(type) && loaded != null && now != null && stored != null
                && loaded.getClass() == now.getClass() && stored.getClass() == now.getClass()) {
            mergeEmbedded(name, (CompositeType) type, loaded, now, stored, setters);
        } else if (!contents.isSame(type, loaded, stored)) {
            boolean isChangedHere = !contents.isSame(type, loaded, now);
            if (isChangedHere && isOwn && Contents.isNormalized(loaded, stored)) {
                return;
            }
            if (isChangedHere || !mayChange || hasCollection(type)) {
                throw conflict(persister.getEntityName() + "." + name + " has changed");
            }
            runsCallbacks |= !isOwn || !Contents.isNormalized(loaded, stored);
            steps.add(() -> {
                Object value = adopt(type, stored);
                setters.now.accept(value);
                setters.loaded.accept(type.deepCopy(value, session.getFactory()));
            });
        }
    }

    /** Keeps the embedded object, which the program may refer to. */
    private void mergeEmbedded(String name, CompositeType type, Object loaded, Object now, Object stored, Setters setters) {
        Object[] loadedValues = type.getPropertyValues(loaded);
        Object[] nowValues = type.getPropertyValues(now);
        Object[] storedValues = type.getPropertyValues(stored);
        int earlierSteps = steps.size();
        IntStream.range(0, nowValues.length).forEach(i -> merge(name + "." + type.getPropertyNames()[i], type.getSubtypes()[i],
                loadedValues[i], nowValues[i], storedValues[i], new Setters(it -> nowValues[i] = it, it -> loadedValues[i] = it)));
        if (steps.size() > earlierSteps) {
            steps.add(() -> {
                setters.now.accept(type.replacePropertyValues(now, nowValues, session));
                setters.loaded.accept(type.replacePropertyValues(loaded, loadedValues, session));
            });
        }
    }

    /** Returns Hibernate's collection for a value, if it has read or written that. */
    private @Nullable PersistentCollection<?> tracked(@Nullable Object value) {
        PersistentCollection<?> collection = Contents.wrapperOf(session, value);
        CollectionEntry state = collection == null ? null : session.getPersistenceContextInternal().getCollectionEntry(collection);
        return state == null || state.getLoadedPersister() == null ? null : collection;
    }

    private void mergeCollection(String name, CollectionType type, Object value, @Nullable Object storedValue) {
        PersistentCollection<?> collection = tracked(value);
        if (collection == null || !collection.wasInitialized()) {
            return;
        }
        PersistentCollection<?> stored = Objects.requireNonNull(Contents.wrapperOf(rows, storedValue));
        stored.forceInitialization();
        CollectionPersister mapping = session.getFactory().getMappingMetamodel().getCollectionDescriptor(type.getRole());
        if (contents.asLoaded(type, mapping, collection).equals(contents.asLoaded(type, mapping, stored))) {
            return;
        }
        // A query may have loaded only a part on purpose, but not of a collection that the program has created for a new entity.
        boolean isNewInverse = mapping.isInverse() && collection.isDirectlyAccessible();
        if (isNewInverse && collection.isDirty() && isOwn) {
            return;
        }
        if (!isNewInverse || collection.isDirty() || !mayChange) {
            throw conflict(persister.getEntityName() + "." + name + " has other elements than the database");
        }
        runsCallbacks = true;
        steps.add(() -> type.replace(stored, collection, session, entity, new IdentityHashMap<>()));
    }

    /** Replacing such an embedded object would drop its collection's changes. */
    private static boolean hasCollection(Type type) {
        return type.isCollectionType()
                || (type instanceof CompositeType embedded && Arrays.stream(embedded.getSubtypes()).anyMatch(EntityUpdate::hasCollection));
    }

    /** Returns a value of the second session as one of the program's. */
    private @Nullable Object adopt(Type type, @Nullable Object value) {
        if (value != null && (type.isEntityType() || type.isAnyType())) {
            Object reference = ((Session) session).getReference(value);
            // The fields of a proxy are empty, and a program may read those of an eager association.
            return Hibernate.isInitialized(value) && !Hibernate.isInitialized(reference) ? Hibernate.unproxy(reference) : reference;
        }
        Object copy = type.deepCopy(value, session.getFactory());
        if (value != null && type instanceof CompositeType embedded) {
            Object[] values = embedded.getPropertyValues(value);
            Arrays.setAll(values, i -> adopt(embedded.getSubtypes()[i], values[i]));
            return embedded.replacePropertyValues(copy, values, session);
        }
        return copy;
    }

    private void apply() {
        // An enhanced entity records each call of its setters as a change to write.
        SelfDirtinessTracker tracker = entity instanceof SelfDirtinessTracker enhanced ? enhanced : null;
        List<String> changed = tracker == null ? List.of() : List.of(tracker.$$_hibernate_getDirtyAttributes());
        steps.forEach(Runnable::run);
        if (tracker != null) {
            tracker.$$_hibernate_clearDirtyAttributes();
            changed.forEach(tracker::$$_hibernate_trackChange);
        }
        // A @PostLoad method may derive other fields.
        if (runsCallbacks) {
            LoadCallbacks.run(session, entity);
        }
    }

    private ConflictException conflict(String reason) {
        return new ConflictException("cannot run " + call + ": " + reason + ", and the entity was loaded before the lock: retry the whole"
                + " request, or load the entity inside the method, and use existsById or a projection before it."
                + " After your own bulk update or one-sided association, a retry does not help: before the call, flush the"
                + " EntityManager if you are in a transaction, clear it, and load your entities again");
    }
}
