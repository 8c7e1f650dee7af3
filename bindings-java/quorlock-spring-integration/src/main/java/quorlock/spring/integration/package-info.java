/** Spring Integration's LockRegistry on quorlock. Start with {@link quorlock.spring.integration.QuorlockLockRegistry}. */
@NullMarked
package quorlock.spring.integration;

import org.jspecify.annotations.NullMarked;
