package driver;

import driver.Adapter.Locks;
import driver.Adapter.Mutex;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.LongUnaryOperator;

/** The command {@code contend} in the mode {@code drain}: many waiters acquire one lock, once each. */
record Contend(String key, long ttlMs, List<Integer> ids, String mode, long holdUs, long startNs, long staggerUs, Long gateNs) {
    private static final int GATE_ID = -1;

    record Reply(Queue<long[]> grants, Queue<List<Object>> fails, long cpuUs) {}

    Reply run(Locks locks) {
        if (!mode.equals("drain")) {
            throw new IllegalArgumentException("unsupported mode: " + mode);
        }
        Queue<long[]> grants = new ConcurrentLinkedQueue<>();
        Queue<List<Object>> fails = new ConcurrentLinkedQueue<>();
        Mutex mutex = locks.get(key, Duration.ofMillis(ttlMs));
        List<Runnable> all = new ArrayList<>();
        if (gateNs != null) {
            all.add(() -> holdOnce(mutex, GATE_ID, granted -> gateNs, grants, fails));
        }
        for (int id : ids) {
            all.add(() -> {
                Tasks.sleepUntil(startNs + id * staggerUs * 1000);
                holdOnce(mutex, id, granted -> granted + holdUs * 1000, grants, fails);
            });
        }
        return new Reply(grants, fails, Tasks.runAll(all).cpuUs());
    }

    private static void holdOnce(Mutex mutex, int id, LongUnaryOperator releaseTime, Queue<long[]> grants, Queue<List<Object>> fails) {
        long asked = System.nanoTime();
        Runnable release;
        try {
            release = mutex.acquire();
        } catch (RuntimeException e) {
            fails.add(List.of(id, asked, System.nanoTime(), e.toString()));
            return;
        }
        long granted = System.nanoTime();
        Tasks.sleepUntil(releaseTime.applyAsLong(granted));
        long released = System.nanoTime();
        try {
            release.run();
        } catch (RuntimeException e) {
            fails.add(List.of(id, released, System.nanoTime(), "release: " + e));
        }
        grants.add(new long[] {id, asked, granted, released, System.nanoTime()});
    }
}
