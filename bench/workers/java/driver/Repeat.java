package driver;

import driver.Adapter.Locks;
import driver.Adapter.Mutex;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.ToLongFunction;

/** The commands {@code pairs} and {@code handoffs}, in which each task repeats one operation on its own lock, or on a {@code shared} one. */
record Repeat(int n, int tasks, String key, long ttlMs, Long maxMs, long waitUs, boolean shared) {
    record Reply(Queue<Double> latUs, Queue<List<Object>> errors, long wallUs, long cpuUs) {}

    Reply pairs(Locks locks) {
        return repeat(locks, Repeat::pair);
    }

    Reply handoffs(Locks locks) {
        return repeat(locks, this::handoff);
    }

    private static long pair(Mutex mutex) {
        long start = System.nanoTime();
        mutex.acquire().run();
        return System.nanoTime() - start;
    }

    /** Returns the nanoseconds from the holder's call of release until the waiter has the lock. */
    private long handoff(Mutex mutex) {
        Runnable release = mutex.acquire();
        CompletableFuture<Long> waiter = CompletableFuture.supplyAsync(() -> timeOfGrant(mutex), Tasks.THREADS);
        Tasks.sleepUntil(System.nanoTime() + waitUs * 1000);
        long released = System.nanoTime();
        release.run();
        long granted = waiter.join();
        if (granted < released) {
            throw new IllegalStateException("mutual exclusion violated: the waiter got the lock before its release");
        }
        return granted - released;
    }

    private static long timeOfGrant(Mutex mutex) {
        Runnable release = mutex.acquire();
        long granted = System.nanoTime();
        release.run();
        return granted;
    }

    private Reply repeat(Locks locks, ToLongFunction<Mutex> operation) {
        Queue<Double> latencies = new ConcurrentLinkedQueue<>();
        Queue<List<Object>> errors = new ConcurrentLinkedQueue<>();
        long end = maxMs == null ? Long.MAX_VALUE : System.nanoTime() + maxMs * 1_000_000;
        List<Runnable> all = new ArrayList<>();
        for (int task = 0; task < tasks; task++) {
            Mutex mutex = locks.get(key + ":" + (shared ? 0 : task), Duration.ofMillis(ttlMs));
            all.add(() -> {
                for (int left = Math.max(1, n / tasks); left > 0 && System.nanoTime() <= end; left--) {
                    long start = System.nanoTime();
                    try {
                        latencies.add(operation.applyAsLong(mutex) / 1000.0);
                    } catch (RuntimeException e) {
                        errors.add(List.of((System.nanoTime() - start) / 1000.0, e.toString()));
                    }
                }
            });
        }
        Tasks.Usage usage = Tasks.runAll(all);
        return new Reply(latencies, errors, usage.wallUs(), usage.cpuUs());
    }
}
