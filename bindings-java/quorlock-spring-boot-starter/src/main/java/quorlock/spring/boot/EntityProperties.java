package quorlock.spring.boot;

import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * An option beside those of {@link QuorlockProperties.Fence}. That record is public, so another component would break record patterns.
 *
 * @param loadedEntities What a claim does with the Hibernate entities that were loaded before it. Prefer refuse.
 */
@ConfigurationProperties("quorlock.fence")
record EntityProperties(@DefaultValue("refresh") QuorlockProperties.LoadedEntities loadedEntities) {}
