package quorlock.adapters;

import example.Store;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.springframework.beans.factory.DisposableBean;

/** A store whose writes last until the test resumes them. */
final class PausingStore implements Store, DisposableBean {
    /** The fencing tokens of the writes that have started. */
    final BlockingQueue<Long> fences = new LinkedBlockingQueue<>();

    final Semaphore resume = new Semaphore(0);
    volatile boolean destroyed;

    @Override
    public void write(String key, long fence) {
        fences.add(fence);
        resume.acquireUninterruptibly();
        if (destroyed) {
            throw new IllegalStateException("the store was destroyed during a write");
        }
    }

    @Override
    public void destroy() {
        destroyed = true;
    }
}
