package quorlock;

import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;

/** Answers the core's requests for credentials by calling the program's function. */
final class CredentialsRequests {
    private static final AtomicLong LAST_ID = new AtomicLong();

    /** A function may refer to its client, so only that client's handle keeps it alive. */
    private static final Map<Long, WeakReference<Callable<Credentials>>> FUNCTIONS = new ConcurrentHashMap<>();

    private CredentialsRequests() {}

    /** Returns the number by which the core asks for {@code function}. */
    static long register(Callable<Credentials> function) {
        FUNCTIONS.values().removeIf(reference -> reference.refersTo(null));
        long id = LAST_ID.incrementAndGet();
        FUNCTIONS.put(id, new WeakReference<>(function));
        return id;
    }

    /** A failure is reported only by its class, because its message may contain a secret. */
    static void answer(long functionId, long request) {
        Dispatcher.runCallback(() -> {
            WeakReference<Callable<Credentials>> reference = FUNCTIONS.get(functionId);
            Callable<Credentials> function = reference == null ? null : reference.get();
            try {
                Credentials credentials = function == null ? null : function.call();
                if (credentials == null) {
                    Native.call("credentials.reject", request, "returned null");
                } else {
                    Native.call("credentials.resolve", request, credentials.arguments());
                }
            } catch (Throwable error) {
                Native.call("credentials.reject", request, "failed with " + error.getClass().getName());
            } finally {
                Native.callDespiteFullHeap("free", request);
            }
        });
    }
}
