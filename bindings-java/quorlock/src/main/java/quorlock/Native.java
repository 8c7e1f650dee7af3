package quorlock;

import java.lang.ref.Reference;
import java.nio.ByteBuffer;
import org.jspecify.annotations.Nullable;

/** The entry to the native library. {@code operations.rs} lists the operations. */
final class Native {
    private static volatile boolean loaded;

    private Native() {}

    private static native byte[] invoke(byte[] request);

    /** Runs an operation that needs no server, and returns fields that are positioned at its value. */
    static Fields call(String operation, @Nullable Object... arguments) {
        return Errors.check(new Fields(send(operation, arguments), null));
    }

    /** Like {@link #call}, but returns the result unchecked: whether it has succeeded, and its value or error. */
    static @Nullable Object send(String operation, @Nullable Object... arguments) {
        if (!loaded) {
            load();
        }
        try {
            return Wire.decode(ByteBuffer.wrap(invoke(Wire.encode(new Object[] {operation, arguments}))));
        } finally {
            // The request has only the numbers of the handles.
            Reference.reachabilityFence(arguments);
        }
    }

    /** This is no static initializer, whose failure would reach later callers as a NoClassDefFoundError without its cause. */
    private static synchronized void load() {
        if (!loaded) {
            NativeLibrary.load();
            Object result = Wire.decode(ByteBuffer.wrap(invoke(Wire.encode(new Object[] {"version"}))));
            String version = Errors.check(new Fields(result, null)).string();
            if (!version.equals(Client.VERSION)) {
                throw new UnsatisfiedLinkError("quorlock's native library has version " + version + ", but the jar has "
                        + Client.VERSION + ": correct or remove the system property " + NativeLibrary.PROPERTY);
            }
            loaded = true;
        }
    }
}
