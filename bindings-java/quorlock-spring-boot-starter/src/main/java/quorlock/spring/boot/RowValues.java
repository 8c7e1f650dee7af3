package quorlock.spring.boot;

import java.sql.Blob;
import java.sql.Clob;
import java.util.Arrays;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.IntStream;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;

/** A copy of the columns that a merge would overwrite in an entity's row. It refers to no entity, so it keeps none alive. */
@SuppressWarnings("ReferenceEquality") // UNKNOWN is a marker.
final class RowValues {
    private static final Object UNKNOWN = LazyPropertyInitializer.UNFETCHED_PROPERTY;

    private final EntityPersister persister;
    private final Contents contents;
    private final @Nullable Object id;
    private final @Nullable Object[] values;

    /** Whether these values were written and not read, so that the database may have rounded or padded them. */
    private final boolean areWritten;

    RowValues(EntityPersister persister, Object id, @Nullable Object[] state, boolean areWritten) {
        this.persister = persister;
        this.areWritten = areWritten;
        contents = new Contents(persister.getFactory());
        this.id = contents.of(persister.getIdentifierType(), id);
        values = new Object[state.length];
        Arrays.setAll(values, i -> isOverwritten(i) ? copy(persister.getPropertyTypes()[i], state[i]) : UNKNOWN);
    }

    private boolean isOverwritten(int property) {
        return persister.getPropertyUpdateability()[property] && !Contents.isSynthetic(persister.getPropertyNames()[property]);
    }

    private @Nullable Object copy(Type type, @Nullable Object value) {
        if (value == UNKNOWN || type.isCollectionType() || value instanceof Blob || value instanceof Clob) {
            return UNKNOWN;
        }
        if (value != null && Contents.isEmbedded(type)) {
            CompositeType embedded = (CompositeType) type;
            Object[] parts = embedded.getPropertyValues(value);
            return IntStream.range(0, embedded.getSubtypes().length).mapToObj(i -> copy(embedded.getSubtypes()[i], parts[i])).toArray();
        }
        return value == null || type.isAssociationType() ? contents.of(type, value) : type.deepCopy(value, contents.factory());
    }

    boolean hasId(@Nullable Object other) {
        return Objects.equals(id, contents.of(persister.getIdentifierType(), other));
    }

    /** Returns the name of a property that has another value in {@code newer}, which must be of the same entity class. */
    Optional<String> firstChange(RowValues newer) {
        return IntStream.range(0, values.length)
                .filter(i -> !isSame(persister.getPropertyTypes()[i], values[i], newer.values[i]))
                .mapToObj(i -> persister.getPropertyNames()[i])
                .findFirst();
    }

    private boolean isSame(Type type, @Nullable Object older, @Nullable Object newer) {
        if (older == UNKNOWN || newer == UNKNOWN) {
            return true;
        }
        if (Contents.isEmbedded(type)) {
            Type[] parts = ((CompositeType) type).getSubtypes();
            return IntStream.range(0, parts.length).allMatch(i -> isSame(parts[i], part(older, i), part(newer, i)));
        }
        if (type.isAssociationType()) {
            return Objects.equals(older, newer);
        }
        if (contents.isSame(type, older, newer) || (areWritten && Contents.isNormalized(older, newer))) {
            return true;
        }
        // A converter that encrypts stores the same value differently each time.
        boolean isRandomized = !Objects.equals(contents.of(type, older), contents.of(type, older));
        return isRandomized && Objects.deepEquals(older, newer);
    }

    private static @Nullable Object part(@Nullable Object embedded, int index) {
        return embedded == null ? null : ((Object[]) embedded)[index];
    }
}
