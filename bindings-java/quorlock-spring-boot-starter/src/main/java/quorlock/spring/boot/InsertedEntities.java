package quorlock.spring.boot;

import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Set;

/** The entities that one transaction has inserted. The references are weak, so that a batch job can still clear its session. */
final class InsertedEntities {
    private final List<WeakReference<Object>> entities = new ArrayList<>();
    private int sizeAfterPruning;

    void add(Object entity) {
        if (entities.size() > 2 * sizeAfterPruning) {
            entities.removeIf(reference -> reference.refersTo(null));
            sizeAfterPruning = entities.size();
        }
        entities.add(new WeakReference<>(entity));
    }

    /** The set compares by identity, because an entity's own {@code equals} can do anything. */
    Set<Object> toSet() {
        Set<Object> all = Collections.newSetFromMap(new IdentityHashMap<>());
        entities.forEach(reference -> all.add(reference.get()));
        return all;
    }
}
