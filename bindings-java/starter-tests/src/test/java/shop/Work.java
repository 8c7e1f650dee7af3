package shop;

import java.util.List;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.WithLock;

/** Runs a test's function under each combination of annotations. */
@Service
public class Work {
    @WithLock(name = "#names", fenced = true)
    @Transactional
    public void fencedAll(List<String> names, Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'", fenced = true)
    @Transactional
    public void fenced(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'", fenced = true)
    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void fencedInNew(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'", fenced = true)
    @Transactional(readOnly = true)
    public void fencedReadOnly(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'", fenced = true)
    public void fencedWithoutTransaction(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'", fenced = true, dataSource = "dataSource")
    @Transactional
    public void fencedInNamed(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'")
    @Transactional
    public void unfenced(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'")
    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void unfencedInNew(Runnable work) {
        work.run();
    }

    @WithLock(name = "'stock/1'")
    public void withoutTransaction(Runnable work) {
        work.run();
    }
}
