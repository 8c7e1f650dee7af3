package quorlock;

/** Why a lease was lost. */
public enum LostReason {
    /** The deadline passed without a renewal: the servers were unreachable, the process was paused, or renewal is off. */
    EXPIRED,
    /** The servers no longer have the lease: someone broke the lock, or a server lost it. */
    TAKEN,
    /** The lease was held for longer than its {@link LockOptions#maxHold}. */
    MAX_HOLD,
    /** The client was closed while the lease was held. */
    CLOSED
}
