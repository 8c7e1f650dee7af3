package shop;

import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.WithLock;

/** Runs a test's function in locked methods whose parameter is an entity. Only the subclass has the entity's type. */
public abstract class Editor<T> {
    @WithLock(name = "'parcel'")
    @Transactional
    public void unfenced(T entity, Runnable work) {
        work.run();
    }

    @WithLock(name = "'parcel'", fenced = true)
    @Transactional
    public void fenced(T entity, Runnable work) {
        work.run();
    }

    @WithLock(name = "'parcel'")
    public void withoutTransaction(T entity, Runnable work) {
        work.run();
    }
}
