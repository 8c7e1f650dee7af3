package quorlock.spring.boot;

import jakarta.persistence.Transient;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.IntStream;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ObjectUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.ReflectionUtils.FieldFilter;

/** Runs an entity's {@code @PostLoad} methods and listeners again. */
final class LoadCallbacks {
    private LoadCallbacks() {}

    static void run(SessionImplementor session, Object entity) {
        EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
        PostLoadEvent event = new PostLoadEvent((EventSource) session).setEntity(entity).setId(entry.getId()).setPersister(entry.getPersister());
        session.getFactory().getEventEngine().getListenerRegistry().getEventListenerGroup(EventType.POST_LOAD)
                .fireEventOnEachListener(event, PostLoadEventListener::onPostLoad);
    }

    /** Runs them, and returns whether they have changed a field. */
    static boolean changeFields(SessionImplementor session, Object entity) {
        Object[] before = fields(entity, _ -> true);
        run(session, entity);
        return !Arrays.deepEquals(before, fields(entity, _ -> true));
    }

    /**
     * Runs them on a {@code copy} with the entity's columns, and returns whether they would replace a transient value of the entity.
     * A field that is unset, or that gets another value from each run, such as a time, does not count.
     */
    static boolean wouldOverwrite(SessionImplementor session, Object copy, Object entity) {
        FieldFilter isTransient = field -> Modifier.isTransient(field.getModifiers()) || field.isAnnotationPresent(Transient.class);
        run(session, copy);
        Object[] first = fields(copy, isTransient);
        run(session, copy);
        Object[] second = fields(copy, isTransient);
        Object[] own = fields(entity, isTransient);
        return IntStream.range(0, own.length).anyMatch(i -> Objects.deepEquals(first[i], second[i]) && !Objects.deepEquals(first[i], own[i])
                && isSet(own[i]) && isSet(first[i]) && !ObjectUtils.isEmpty(first[i]));
    }

    private static boolean isSet(@Nullable Object value) {
        return value != null && !value.equals(false) && !(value instanceof Number number && number.doubleValue() == 0);
    }

    private static Object[] fields(Object entity, FieldFilter filter) {
        List<@Nullable Object> values = new ArrayList<>();
        ReflectionUtils.doWithFields(entity.getClass(), field -> {
            ReflectionUtils.makeAccessible(field);
            Object value = field.get(entity);
            // A callback may fill a collection in place.
            values.add(switch (value) {
                case Collection<?> elements when Hibernate.isInitialized(value) -> elements.toArray();
                case Map<?, ?> entries when Hibernate.isInitialized(value) -> new LinkedHashMap<>(entries);
                case null, default -> value;
            });
        }, field -> !Modifier.isStatic(field.getModifiers()) && !field.getName().startsWith("$$_hibernate") && filter.matches(field));
        return values.toArray();
    }
}
