package quorlock;

import java.util.List;

/** Marks the current thread as working under a lease, and interrupts it if the lease is lost. The interrupt ends with the block. */
final class Block implements AutoCloseable {
    private final Thread thread = Thread.currentThread();
    private final List<Long> outerBlocks = ThreadLeases.BLOCKS.get();
    private boolean closed;
    private boolean interrupted;

    void enter(Lease lease) {
        Native.call("lease.enterBlock", lease.handle);
        ThreadLeases.BLOCKS.add(lease.handle);
        lease.watch(reason -> interrupt());
    }

    /** An interrupt that is already pending is somebody else's, so it must outlast the block. */
    private synchronized void interrupt() {
        if (!closed && !thread.isInterrupted()) {
            interrupted = true;
            thread.interrupt();
        }
    }

    synchronized boolean hasInterrupted() {
        return interrupted;
    }

    @Override
    public synchronized void close() {
        closed = true;
        ThreadLeases.BLOCKS.set(outerBlocks);
        if (interrupted) {
            Thread.interrupted();
        }
    }
}
