/** The Spring Boot starter. Start with {@link quorlock.spring.boot.WithLock} and {@link quorlock.spring.boot.QuorlockProperties}. */
@NullMarked
package quorlock.spring.boot;

import org.jspecify.annotations.NullMarked;
