package quorlock;

import java.lang.ref.Reference;
import org.jspecify.annotations.Nullable;

/** The entry to the native library. {@code operations.rs} lists the operations. */
final class Native {
    /** A literal would be allocated at its first use, when the heap is full. */
    private static final String DISCARD = String.valueOf("discard");

    /** The result of an operation that has succeeded without a value. */
    private static final Object DONE = new @Nullable Object[] {true, null};

    private static volatile boolean loaded;

    private Native() {}

    private static native byte @Nullable [] invoke(byte[] request);

    private static native byte @Nullable [] startAndWait(long call, byte[] request);

    /** Runs an operation that needs no server, and returns fields that are positioned at its value. */
    static Fields call(String operation, @Nullable Object... arguments) {
        return Errors.check(new Fields(send(operation, arguments), null));
    }

    /** Starts a call, whose result arrives as an event. If this throws, the call has not started. */
    static void start(@Nullable Object... arguments) {
        Object result = send("start", arguments);
        if (!DONE.equals(result)) {
            Errors.check(new Fields(result, null));
        }
    }

    /**
     * Starts a call, and waits a few milliseconds for it in native code. If this throws, the call has not started.
     *
     * @return the result, or null if it will arrive as an event
     */
    static @Nullable Object run(long call, @Nullable Object... arguments) {
        if (!loaded) {
            load();
        }
        try {
            byte[] result = startAndWait(call, Wire.encode(new Object[] {"start", call, arguments}));
            return result == null ? null : decodeDespiteFullHeap(result);
        } finally {
            Reference.reachabilityFence(arguments);
        }
    }

    /** The result may have a lease, which would be renewed forever if it were dropped. */
    private static @Nullable Object decodeDespiteFullHeap(byte[] result) {
        while (true) {
            try {
                return Wire.decode(result);
            } catch (OutOfMemoryError full) {
                Threads.pause();
            }
        }
    }

    /** Runs an idempotent operation that must not be skipped, and waits for memory if necessary. */
    static void callDespiteFullHeap(String operation, long id) {
        while (true) {
            try {
                call(operation, id);
                return;
            } catch (OutOfMemoryError full) {
                Threads.pause();
            }
        }
    }

    /** Frees an object after a failure of the JVM. A lease is released, because it would otherwise be renewed forever. */
    static void discard(long id) {
        callDespiteFullHeap(DISCARD, id);
    }

    private static @Nullable Object send(String operation, @Nullable Object... arguments) {
        if (!loaded) {
            load();
        }
        return exchange(operation, arguments);
    }

    @SuppressWarnings("ReferenceEquality")
    private static @Nullable Object exchange(String operation, @Nullable Object... arguments) {
        try {
            byte[] request = Wire.encode(new Object[] {operation, arguments});
            byte[] result = invoke(request);
            if (result == request) {
                throw new OutOfMemoryError("no heap space for a result of quorlock's native library");
            }
            return result == null ? DONE : Wire.decode(result);
        } finally {
            // The request has only the numbers of the handles.
            Reference.reachabilityFence(arguments);
        }
    }

    /** This is no static initializer, whose failure would reach later callers as a NoClassDefFoundError without its cause. */
    private static synchronized void load() {
        if (!loaded) {
            NativeLibrary.load();
            String version = Errors.check(new Fields(exchange("version"), null)).string();
            if (!version.equals(Client.VERSION)) {
                throw new UnsatisfiedLinkError("quorlock's native library has version " + version + ", but the jar has "
                        + Client.VERSION + ": correct or remove the system property " + NativeLibrary.PROPERTY);
            }
            loaded = true;
        }
    }
}
