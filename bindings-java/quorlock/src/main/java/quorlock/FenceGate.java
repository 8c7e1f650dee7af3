package quorlock;

/** Rejects stale fencing tokens in this process, for a service that guards its own state or a resource behind it. It is thread-safe. */
public final class FenceGate {
    private final Handle handle;

    /**
     * Creates a gate that remembers the largest token of up to {@code capacity} resources. Beyond that, it rejects a late holder rather
     * than admitting one, so set it above the number of resources in concurrent use.
     */
    public FenceGate(int capacity) {
        handle = new Handle(Native.call("fenceGate.create", capacity).id(), null);
    }

    /**
     * Accepts {@code fence} unless a larger token has been seen for {@code resource}.
     *
     * @throws StaleFenceException if a larger token has been seen
     */
    public void admit(String resource, long fence) {
        Native.call("fenceGate.admit", handle, resource, fence);
    }
}
