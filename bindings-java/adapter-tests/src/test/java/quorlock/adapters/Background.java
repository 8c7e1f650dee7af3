package quorlock.adapters;

import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** Runs a function on a new virtual thread. */
final class Background<T> extends FutureTask<T> {
    private final Thread thread = Thread.ofVirtual().unstarted(this);

    interface Action {
        void run() throws Exception;
    }

    private Background(Callable<T> function) {
        super(function);
    }

    static <T> Background<T> call(Callable<T> function) {
        Background<T> background = new Background<>(function);
        background.thread.start();
        return background;
    }

    static Background<Void> run(Action action) {
        return call(() -> {
            action.run();
            return null;
        });
    }

    void interrupt() {
        thread.interrupt();
    }
}
