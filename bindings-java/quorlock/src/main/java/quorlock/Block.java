package quorlock;

import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Marks the current thread as working under a lease, and interrupts it if the lease is lost. The interrupt ends with the block. */
final class Block implements AutoCloseable {
    private static final ThreadLocal<@Nullable Block> INNERMOST = new ThreadLocal<>();

    private final Thread thread = Thread.currentThread();
    private final @Nullable Block outer = INNERMOST.get();
    private final long lease;
    private @Nullable Call<?> watch;
    private boolean lost;
    private boolean closed;
    private boolean interrupted;

    Block(Lease lease) {
        this.lease = lease.handle.id;
    }

    /** Returns the handles of the leases whose blocks this thread is in, by which the core detects that it would wait for itself. */
    static List<Long> leases() {
        List<Long> leases = new ArrayList<>();
        for (Block block = INNERMOST.get(); block != null; block = block.outer) {
            leases.add(block.lease);
        }
        return leases;
    }

    void enter(Lease held) {
        Native.call("lease.enterBlock", held.handle);
        INNERMOST.set(this);
        watch = held.watch(reason -> {
            try {
                // An interrupt closes the channel that the thread is using, which may block.
                Threads.CALLBACKS.execute(this::onLoss);
            } catch (OutOfMemoryError noThread) {
                onLoss();
            }
        });
    }

    private synchronized void onLoss() {
        lost = true;
        interruptIfLost();
    }

    /** An interrupt that is already pending is somebody else's, so this block must not clear it. */
    private synchronized void interruptIfLost() {
        if (lost && !closed && !thread.isInterrupted()) {
            interrupted = true;
            thread.interrupt();
        }
    }

    synchronized boolean hasInterrupted() {
        return interrupted;
    }

    @Override
    public void close() {
        synchronized (this) {
            closed = true;
            if (interrupted) {
                Thread.interrupted();
            }
        }
        INNERMOST.set(outer);
        if (hasInterrupted()) {
            interruptIfOuterIsLost();
        }
        // Otherwise the release would end the watch, and its own result would have to follow that event through the dispatcher.
        if (watch != null) {
            watch.stopListening();
        }
    }

    /** An outage loses the outer leases too, and the one interrupt that has ended this block may have stood for all. */
    void interruptIfOuterIsLost() {
        for (Block block = outer; block != null; block = block.outer) {
            block.interruptIfLost();
        }
    }
}
