/** ShedLock's LockProvider on quorlock. Start with {@link quorlock.shedlock.QuorlockLockProvider}. */
@NullMarked
package quorlock.shedlock;

import org.jspecify.annotations.NullMarked;
