package driver;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;

/** Runs and times the tasks of a command, each on its own platform thread. On Linux, {@link System#nanoTime} is CLOCK_MONOTONIC. */
final class Tasks {
    /** Threads are reused, so that a library's thread-local state stays warm as it does in a server. */
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    private static final OperatingSystemMXBean SYSTEM = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    record Usage(long wallUs, long cpuUs) {}

    private Tasks() {}

    static Usage runAll(List<Runnable> tasks) {
        long cpu = SYSTEM.getProcessCpuTime();
        long start = System.nanoTime();
        tasks.stream().map(task -> CompletableFuture.runAsync(task, THREADS)).toList().forEach(CompletableFuture::join);
        return new Usage((System.nanoTime() - start) / 1000, (SYSTEM.getProcessCpuTime() - cpu) / 1000);
    }

    static void sleepUntil(long deadlineNs) {
        for (long left = deadlineNs - System.nanoTime(); left > 0; left = deadlineNs - System.nanoTime()) {
            LockSupport.parkNanos(left);
        }
    }
}
