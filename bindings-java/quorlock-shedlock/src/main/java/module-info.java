/** ShedLock's LockProvider on quorlock. */
module quorlock.shedlock {
    requires transitive quorlock;
    requires transitive net.javacrumbs.shedlock.core;
    requires static org.jspecify;

    exports quorlock.shedlock;
}
