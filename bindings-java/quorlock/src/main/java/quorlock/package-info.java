/**
 * Distributed locks with fencing tokens, fair (FIFO) waiting and automatic renewal. Start with {@link quorlock.Client}.
 *
 * <pre>{@code
 * try (Client client = Client.create("redis://localhost");
 *         Lease lease = client.lock("orders/42").waitTime(Duration.ofSeconds(5)).acquire()) {
 *     System.out.println("fencing token " + lease.fence());
 * }
 * }</pre>
 *
 * <h2>Blocking calls and interrupts</h2>
 *
 * A blocking call parks its thread in Java, so it suits virtual threads. An interrupt cancels the call, which then throws
 * {@link quorlock.CancelledException} and keeps the thread's interrupt status. If the call has just succeeded, it returns its result
 * instead. A call that must finish, such as a release, says that it ignores interrupts.
 *
 * <h2>Futures</h2>
 *
 * A method whose name ends in {@code Async} returns a {@link java.util.concurrent.CompletableFuture}, and reports every error through it.
 * The future completes on a pooled thread of the library, where a callback may block. If you cancel or complete the future first, as
 * {@code orTimeout} does, the call is cancelled and leaves nothing locked. Doing that to a derived stage also cancels a call that is still
 * waiting. A {@code get} that times out cancels nothing. After {@code orTimeout} has fired, callbacks run on the JDK's timer thread instead
 * of a pooled one.
 *
 * <h2>Errors</h2>
 *
 * Every error is an unchecked {@link quorlock.QuorlockException}. Any call that needs a server may throw
 * {@link quorlock.UnavailableException}, {@link quorlock.ServerRefusedException} and {@link quorlock.ClosedException}. An invalid
 * argument, including {@code null}, causes an {@link quorlock.InvalidArgumentException} before anything is sent.
 *
 * <h2>Records</h2>
 *
 * A release may add components to a record, such as {@link quorlock.LockInfo}. Read records with their accessors, and not with record
 * patterns. In a test, get them from a {@code memory://} client instead of calling a constructor.
 */
@NullMarked
package quorlock;

import org.jspecify.annotations.NullMarked;
