package quorlock.tests;

import quorlock.testbed.Await;

/** Interrupts a thread when it has come to a moment for the n-th time. */
final class Interrupter {
    enum Moment {
        /** The program is about to make a call or to run an SQL statement, or is inside a body. */
        WORKING,
        /** A request has left the client, and the server has not seen it. */
        SENT,
        /** The server has run a request, and the client has not seen the reply. */
        ANSWERED,
        /** The interrupt races with a reply. */
        DELIVERED
    }

    private final Moment moment;
    private int stepsLeft;
    private volatile Thread target;
    private volatile boolean hasInterrupted;

    Interrupter(Moment moment, int step) {
        this.moment = moment;
        this.stepsLeft = step;
    }

    /** Starts counting, for the current thread. */
    synchronized void start() {
        target = Thread.currentThread();
    }

    /** No interrupt follows this. */
    synchronized void stop() {
        target = null;
    }

    boolean hasInterrupted() {
        return hasInterrupted;
    }

    /** If this is the step, it returns once the thread has reacted: its operation has ended, or it has seen the interrupt and waits again. */
    void reach(Moment reached) {
        Thread thread;
        synchronized (this) {
            thread = target;
            if (thread == null || reached != moment || --stepsLeft != 0) {
                return;
            }
            hasInterrupted = true;
            thread.interrupt();
        }
        if (!thread.equals(Thread.currentThread())) {
            Await.until("the thread has reacted", () -> target == null || (!thread.isInterrupted() && thread.getState() == Thread.State.WAITING));
        }
    }
}
