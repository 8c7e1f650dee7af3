package quorlock.spring.boot;

import jakarta.persistence.LockModeType;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.Hibernate;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;

/**
 * An entity in a Hibernate session. It compares the entity with what was loaded, and with the database.
 *
 * @param isNew whether this transaction has inserted it, so that nobody else can have changed it
 */
record LoadedEntity(SessionImplementor session, Object instance, EntityEntry entry, boolean isNew) {
    /** A collection, or a property of the entity or of one of its embedded objects. */
    record Part(Type type, @Nullable Object value) {}

    EntityPersister persister() {
        return entry.getPersister();
    }

    @Nullable Object version() {
        return persister().getVersion(instance);
    }

    /** Returns the row lock that the program has asked Hibernate for, or {@code NONE}. */
    LockModeType rowLock() {
        return switch (entry.getLockMode()) {
            case PESSIMISTIC_READ -> LockModeType.PESSIMISTIC_READ;
            case PESSIMISTIC_WRITE, PESSIMISTIC_FORCE_INCREMENT, UPGRADE_NOWAIT, UPGRADE_SKIPLOCKED -> LockModeType.PESSIMISTIC_WRITE;
            default -> LockModeType.NONE;
        };
    }

    /** With an IDENTITY key, Hibernate inserts a new entity immediately, but its collections only at the next flush. */
    boolean isPartlyInserted() {
        return parts()
                .map(part -> part.value instanceof PersistentCollection<?> it ? session.getPersistenceContextInternal().getCollectionEntry(it) : null)
                .anyMatch(collection -> collection != null && collection.getLoadedPersister() == null);
    }

    /** A refresh replaces Hibernate's entry, and an eviction removes it. */
    boolean isRefreshedOrEvicted() {
        return !entry.equals(session.getPersistenceContextInternal().getEntry(instance));
    }

    /** Returns a description of the first unflushed change. */
    Optional<String> change() {
        if (entry.getStatus() == Status.DELETED) {
            return Optional.of("its removal");
        }
        Object[] before = entry.getLoadedState();
        if (before == null) {
            return Optional.empty(); // It is read-only.
        }
        Object[] now = persister().getValues(instance);
        Type[] types = persister().getPropertyTypes();
        int[] dirty = Objects.requireNonNullElse(persister().findDirty(now, before, instance, session), new int[0]);
        // Hibernate takes a converted value without `equals` as always dirty, and a collection's changes as not its owner's.
        IntStream changed = IntStream.concat(
                IntStream.of(dirty).filter(i -> !isSame(types[i], before[i], now[i])),
                IntStream.range(0, now.length).filter(i -> parts(types[i], now[i]).anyMatch(this::isChangedCollection)));
        return changed.mapToObj(i -> persister().getPropertyNames()[i]).findFirst();
    }

    private boolean isChangedCollection(Part part) {
        boolean isArray = part.type.isCollectionType() && part.value != null && part.value.getClass().isArray();
        Object tracked = isArray ? session.getPersistenceContextInternal().getCollectionHolder(part.value) : part.value;
        if (tracked instanceof PersistentCollection<?> collection) {
            CollectionEntry loaded = session.getPersistenceContextInternal().getCollectionEntry(collection);
            CollectionPersister persister = loaded == null ? null : loaded.getLoadedPersister();
            // The flag misses a change inside an embedded element.
            return collection.isDirty() || (persister != null && collection.wasInitialized() && !collection.equalsSnapshot(persister));
        }
        // The program has replaced Hibernate's collection with its own.
        return part.type.isCollectionType() && part.value != null;
    }

    /** Returns the values of all properties, including those of embedded objects. */
    Stream<Part> parts() {
        Object[] values = persister().getValues(instance);
        return IntStream.range(0, values.length).boxed().flatMap(i -> parts(persister().getPropertyTypes()[i], values[i]));
    }

    private static Stream<Part> parts(Type type, @Nullable Object value) {
        if (value == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
            return Stream.empty();
        }
        Stream<Part> itself = Stream.of(new Part(type, value));
        if (value == null || !Contents.isEmbedded(type)) {
            return itself;
        }
        CompositeType embedded = (CompositeType) type;
        Object[] values = embedded.getPropertyValues(value);
        return Stream.concat(itself, IntStream.range(0, values.length).boxed().flatMap(i -> parts(embedded.getSubtypes()[i], values[i])));
    }

    /** {@code current} is the same entity in another session. In doubt, this returns true. */
    boolean differsFrom(Object current) {
        Object[] ours = persister().getValues(instance);
        Object[] theirs = persister().getValues(Hibernate.unproxy(current));
        return IntStream.range(0, ours.length).anyMatch(i -> !isSame(persister().getPropertyTypes()[i], ours[i], theirs[i]));
    }

    /** What we have not loaded counts as the same. */
    private boolean isSame(Type type, @Nullable Object ours, @Nullable Object theirs) {
        if (ours == LazyPropertyInitializer.UNFETCHED_PROPERTY || (type.isCollectionType() && !Hibernate.isInitialized(ours))) {
            return true;
        }
        if (Contents.isEmbedded(type) && ours != null && theirs != null && ours.getClass() == theirs.getClass()) {
            CompositeType embedded = (CompositeType) type;
            Object[] left = embedded.getPropertyValues(ours);
            Object[] right = embedded.getPropertyValues(theirs);
            return IntStream.range(0, left.length).allMatch(i -> isSame(embedded.getSubtypes()[i], left[i], right[i]));
        }
        if (type.isCollectionType()) {
            Hibernate.initialize(theirs);
        }
        Contents contents = new Contents(session);
        return Objects.equals(contents.of(type, ours), contents.of(type, theirs));
    }

    /** Returns a copy of all values, which differs from a later one if the program has changed the entity. */
    List<@Nullable Object> contents() {
        return new Contents(session).ofAll(persister().getPropertyTypes(), persister().getValues(instance));
    }
}
