package driver;

import java.util.List;

/**
 * The worker's configuration.
 *
 * @param serverTimeoutMs null unless the harness overrides quorlock's default
 */
public record Config(String peer, List<Integer> ports, Long serverTimeoutMs) {
    public List<String> urls() {
        return ports.stream().map(port -> "redis://127.0.0.1:" + port).toList();
    }
}
