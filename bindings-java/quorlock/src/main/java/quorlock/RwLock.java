package quorlock;

/** A fair read-write lock: any number of readers, or one writer. It is immutable, and threads can share it. */
public final class RwLock {
    private final Handle client;
    private final String name;

    RwLock(Handle client, String name) {
        this.client = client;
        this.name = name;
    }

    /** Returns the shared side. A reader waits behind a writer that came first. */
    public Lock read() {
        return new Lock(client, "read", name);
    }

    /** Returns the exclusive side. Its lease can be {@linkplain Lease#downgrade downgraded}. */
    public Lock write() {
        return new Lock(client, "write", name);
    }

    /** Returns the lock's name. */
    public String name() {
        return name;
    }
}
