package driver;

import java.util.List;

/**
 * The worker's configuration.
 *
 * @param primary null unless the ports are those of sentinels, which know the primary by this name
 * @param serverTimeoutMs null unless the harness overrides quorlock's default
 */
public record Config(String peer, List<Integer> ports, String primary, Long serverTimeoutMs) {
    public List<String> urls() {
        return ports.stream().map(port -> "redis://127.0.0.1:" + port).toList();
    }

    /** Returns the URLs for quorlock, which has all sentinels in one. */
    public List<String> ownUrls() {
        String hosts = String.join(",", urls()).replace("redis://", "");
        return primary == null ? urls() : List.of("redis+sentinel://" + hosts + "/" + primary);
    }
}
