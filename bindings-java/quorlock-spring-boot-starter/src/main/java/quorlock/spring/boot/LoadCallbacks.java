package quorlock.spring.boot;

import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ReflectionUtils;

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
        Object[] before = fields(entity);
        run(session, entity);
        return !Arrays.deepEquals(before, fields(entity));
    }

    private static Object[] fields(Object entity) {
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
        }, field -> !Modifier.isStatic(field.getModifiers()));
        return values.toArray();
    }
}
