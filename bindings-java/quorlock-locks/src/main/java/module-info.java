/** A reentrant java.util.concurrent.locks.Lock on quorlock. */
module quorlock.locks {
    requires transitive quorlock;
    requires static org.jspecify;

    exports quorlock.locks;
}
