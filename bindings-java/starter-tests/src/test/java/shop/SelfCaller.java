package shop;

import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;

/** It calls its locked method on {@code this}, so it is no bean of the shop. */
public class SelfCaller implements Runnable {
    @Override
    @WithLock(name = "'job'")
    public void run() {
        CurrentLease.get().ensureHeld();
    }

    public void sell() {
        run();
    }
}
