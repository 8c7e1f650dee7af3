package quorlock.spring.boot;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.MergeContext;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.event.spi.MergeEventListener;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.hibernate.event.spi.PostUpdateEvent;
import org.hibernate.event.spi.PostUpdateEventListener;
import org.hibernate.persister.entity.EntityPersister;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import quorlock.ConflictException;

/**
 * Fails the merge of a {@link WithLock} method's argument if its row has changed since that object was loaded, because the merge would undo the change.
 *
 * <p>Hibernate forgets the loaded values of a detached entity, so this listener remembers them. A merge loads the row into a second object,
 * so the comparison needs no query of its own. Hibernate marks the transaction for rollback if a listener throws.
 */
final class DetachedArguments implements PostLoadEventListener, PostUpdateEventListener, MergeEventListener {
    private final Set<EntityPersister> watched = ConcurrentHashMap.newKeySet();
    private final WeakIdentityMap<KnownRow> rows = new WeakIdentityMap<>();

    private DetachedArguments() {}

    /** Watches the entity classes that fit one of the {@code parameterTypes}. Without any, and for a bean that is no Hibernate factory, it does nothing. */
    static void watch(Object bean, Set<Class<?>> parameterTypes) {
        Object target = bean instanceof EntityManagerFactoryInfo spring ? spring.getNativeEntityManagerFactory() : bean;
        if (target instanceof SessionFactoryImplementor factory) {
            factory.getMappingMetamodel().forEachEntityDescriptor(entity -> {
                // Hibernate itself refuses to merge an outdated version.
                if (!entity.isVersioned() && parameterTypes.stream().anyMatch(type -> type.isAssignableFrom(entity.getMappedClass()))) {
                    listenerOf(factory.getEventEngine().getListenerRegistry()).watched.add(entity);
                }
            });
        }
    }

    /** Several beans or application contexts can share one factory. */
    private static synchronized DetachedArguments listenerOf(EventListenerRegistry registry) {
        List<MergeEventListener> listeners = new ArrayList<>();
        registry.getEventListenerGroup(EventType.MERGE).fireEventOnEachListener(listeners, (listener, all) -> all.add(listener));
        for (MergeEventListener listener : listeners) {
            if (listener instanceof DetachedArguments registered) {
                return registered;
            }
        }
        DetachedArguments created = new DetachedArguments();
        registry.prependListeners(EventType.POST_LOAD, created); // A @PostLoad method may change the values.
        registry.appendListeners(EventType.POST_UPDATE, created);
        registry.appendListeners(EventType.MERGE, created);
        return created;
    }

    @Override
    public void onPostLoad(PostLoadEvent event) {
        if (watched.contains(event.getPersister())) {
            Object entity = event.getEntity();
            EntityEntry entry = event.getSession().getPersistenceContextInternal().getEntry(entity);
            // A read-only entity has no loaded state.
            Object[] state = Objects.requireNonNullElseGet(entry.getLoadedState(), () -> entry.getPersister().getValues(entity));
            rows.put(entity, new KnownRow(new RowValues(entry.getPersister(), entry.getId(), state, false)));
        }
    }

    @Override
    public void onPostUpdate(PostUpdateEvent event) {
        KnownRow row = watched.contains(event.getPersister()) ? rows.get(event.getEntity()) : null;
        if (row != null) {
            row.recordUpdate(new RowValues(event.getPersister(), event.getId(), event.getState(), true));
        }
    }

    @Override
    public boolean requiresPostCommitHandling(EntityPersister persister) {
        return false;
    }

    @Override
    public void onMerge(MergeEvent event, MergeContext cascade) {
        onMerge(event);
    }

    @Override
    @SuppressWarnings("ReferenceEquality")
    public void onMerge(MergeEvent event) {
        Object detached = withoutProxy(event.getOriginal());
        Object managed = withoutProxy(event.getResult());
        KnownRow known = detached == null ? null : rows.get(detached);
        if (detached == null || known == null || managed == null || managed == detached) {
            return;
        }
        EntityEntry entry = event.getSession().getPersistenceContextInternal().getEntry(managed);
        // A program can copy a row by giving its entity another ID.
        if (entry == null || !known.values().hasId(entry.getId())) {
            return;
        }
        KnownRow current = rows.get(managed);
        LockedMethod method = LockedCall.methodWithArgument(argument -> withoutProxy(argument) == detached);
        if (method != null) {
            refuseIfOutdated(method, entry, known, current);
        }
        if (current != null) {
            // The update that follows is this object's own, so it must not make the object outdated.
            rows.put(detached, current);
        }
    }

    private static void refuseIfOutdated(LockedMethod method, EntityEntry entry, KnownRow known, @Nullable KnownRow current) {
        if (!entry.isExistsInDatabase()) {
            throw conflict(method, entry.getEntityName() + " has been deleted");
        }
        Optional<String> property = current == null ? Optional.empty() : known.values().firstChange(current.values());
        if (property.isPresent()) {
            throw conflict(method, entry.getEntityName() + "." + property.get() + " has changed");
        }
    }

    private static ConflictException conflict(LockedMethod method, String change) {
        return new ConflictException("cannot merge the detached argument of " + method + ": " + change + " since that object was loaded, and the"
                + " merge would undo that: pass the entity's ID and load it inside the method, or load it again and retry");
    }

    /** A proxy that is not loaded stays as it is. */
    private static @Nullable Object withoutProxy(@Nullable Object entity) {
        return Hibernate.isInitialized(entity) ? Hibernate.unproxy(entity) : entity;
    }
}
