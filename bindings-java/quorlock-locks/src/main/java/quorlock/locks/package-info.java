/** A reentrant java.util.concurrent.locks.Lock on quorlock. Start with {@link quorlock.locks.QuorlockReentrantLock}. */
@NullMarked
package quorlock.locks;

import org.jspecify.annotations.NullMarked;
