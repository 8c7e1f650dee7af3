package quorlock.spring.boot;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import quorlock.Client;
import quorlock.ServerStatus;

/** A client's health, for the indicators of Spring Boot 3 and 4. It is up if a majority of its servers can grant locks. */
record ClientHealth(String status, Map<String, String> servers) {
    static ClientHealth check(Client client) {
        if (client.closed()) {
            return new ClientHealth("OUT_OF_SERVICE", Map.of());
        }
        Map<String, String> servers = new LinkedHashMap<>();
        List<ServerStatus> statuses = client.ping();
        statuses.forEach(server -> servers.put(server.address(), problem(server).orElse("up")));
        long usable = statuses.stream().filter(server -> problem(server).isEmpty()).count();
        return new ClientHealth(2 * usable > statuses.size() ? "UP" : "DOWN", servers);
    }

    private static Optional<String> problem(ServerStatus server) {
        return server.cause()
                .or(() -> server.role().filter(role -> !role.equals("primary")))
                .or(() -> server.guarded().filter(left -> !left.isZero()).map(left -> "restart guard for " + left.toSeconds() + " s"));
    }
}
