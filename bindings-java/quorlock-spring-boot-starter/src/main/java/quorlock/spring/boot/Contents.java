package quorlock.spring.boot;

import java.lang.reflect.Array;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.IntStream;
import org.hibernate.Hibernate;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.metamodel.mapping.JdbcMapping;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.hibernate.type.descriptor.java.JavaType;
import org.hibernate.type.descriptor.java.spi.FormatMapperBasedJavaType;
import org.jspecify.annotations.Nullable;

/** Copies the value of an entity's property into a form that {@code equals} compares by what the database stores. */
record Contents(SessionImplementor session) {
    /** A basic value, which Hibernate's type compares. */
    private record Basic(Type type, Object value) {
        @Override
        public boolean equals(@Nullable Object other) {
            return other instanceof Basic basic
                    && (type.isEqual(value, basic.value) || (document() != null && Objects.equals(document(), basic.document())));
        }

        @Override
        public int hashCode() {
            return document() == null ? type.getHashCode(value) : 0;
        }

        /** Returns the text of a JSON or XML value, whose class may have no {@code equals}. */
        private @Nullable String document() {
            return type instanceof JdbcMapping column && column.getJavaTypeDescriptor() instanceof FormatMapperBasedJavaType<?> format
                    ? text(format) : null;
        }

        @SuppressWarnings("unchecked")
        private <T> String text(JavaType<T> format) {
            return format.toString((T) value);
        }
    }

    /** An {@code @Any} association is a composite type too. */
    static boolean isEmbedded(Type type) {
        return type.isComponentType() && !type.isAnyType();
    }

    /** Does not load a collection. */
    @Nullable Object of(Type type, @Nullable Object value) {
        if (value == null || value == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
            return value;
        }
        if (type.isEntityType() || type.isAnyType()) {
            Object id = session.getEntityManagerFactory().getPersistenceUnitUtil().getIdentifier(value);
            return type.isAnyType() ? Arrays.asList(session.bestGuessEntityName(value), id) : id;
        }
        if (type instanceof CompositeType embedded) {
            return ofAll(embedded.getSubtypes(), embedded.getPropertyValues(value));
        }
        if (type instanceof CollectionType collection) {
            return Hibernate.isInitialized(value) ? elements(collection, value) : ((PersistentCollection<?>) value).isDirty();
        }
        // A converted value's own `equals` may be missing, or may ignore a part of it.
        if (type instanceof JdbcMapping column && column.getValueConverter() != null) {
            Object stored = column.convertToRelationalValue(value);
            return stored instanceof byte[] bytes ? ByteBuffer.wrap(bytes.clone()) : stored;
        }
        return new Basic(type, type.deepCopy(value, session.getFactory()));
    }

    List<@Nullable Object> ofAll(Type[] types, @Nullable Object[] values) {
        List<@Nullable Object> all = new ArrayList<>();
        IntStream.range(0, values.length).forEach(i -> all.add(of(types[i], values[i])));
        return all;
    }

    private Object elements(CollectionType type, Object collection) {
        Type element = type.getElementType(session.getFactory());
        List<@Nullable Object> items = new ArrayList<>();
        if (collection instanceof Map<?, ?> map) {
            map.forEach((key, item) -> items.add(Arrays.asList(key, of(element, item))));
        } else if (collection instanceof Collection<?> all) {
            all.forEach(item -> items.add(of(element, item)));
        } else {
            IntStream.range(0, Array.getLength(collection)).forEach(i -> items.add(of(element, Array.get(collection, i))));
        }
        CollectionPersister mapping = session.getFactory().getMappingMetamodel().getCollectionDescriptor(type.getRole());
        boolean isOrdered = mapping.hasOrdering() || mapping.hasManyToManyOrdering();
        return (collection instanceof Set || collection instanceof Map) && !isOrdered ? new HashSet<>(items) : items;
    }
}
