import driver.Adapter;
import driver.Config;
import driver.Driver;
import java.time.Duration;
import quorlock.Client;
import quorlock.Lock;

/** The worker for quorlock's blocking Java API. Waiters have no timeout and leases are renewed, as by default. */
final class Ours {
    private Ours() {}

    public static void main(String[] args) {
        Driver.serve(args, Ours::connect);
    }

    private static Adapter connect(Config config) {
        Duration serverTimeout = config.serverTimeoutMs() == null ? null : Duration.ofMillis(config.serverTimeoutMs());
        Client client = Client.builder(config.ownUrls()).serverTimeout(serverTimeout).build();
        return new Adapter("quorlock " + Client.version(), (name, ttl) -> {
            Lock lock = client.lock(name).ttl(ttl);
            return () -> lock.acquire()::release;
        });
    }
}
