package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** Selects the blocking or the asynchronous form of each call. */
enum Api {
    BLOCKING,
    ASYNC;

    <T> T call(Supplier<T> blocking, Supplier<CompletableFuture<T>> async) {
        if (this == BLOCKING) {
            return blocking.get();
        }
        return Background.await(assertDoesNotThrow(async::get, "an asynchronous method must report errors through its future"));
    }

    /** Makes a call that has no result, and returns {@code ok}. */
    String run(Runnable blocking, Supplier<CompletableFuture<Void>> async) {
        call(() -> {
            blocking.run();
            return null;
        }, async);
        return "ok";
    }
}
