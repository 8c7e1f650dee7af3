import driver.Adapter;
import driver.Adapter.Mutex;
import driver.Config;
import driver.Driver;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/**
 * The worker for Redisson's lock, fair lock and fenced lock, with the default configuration.
 *
 * <p>It passes no lease time, because that would turn the watchdog off. So these locks are renewed while held, like quorlock's.
 */
final class Peers {
    private Peers() {}

    public static void main(String[] args) {
        Driver.serve(args, Peers::connect);
    }

    private static Adapter connect(Config config) {
        var settings = new org.redisson.config.Config();
        if (config.primary() == null) {
            settings.useSingleServer().setAddress(config.urls().get(0));
        } else {
            settings.useSentinelServers().setMasterName(config.primary()).addSentinelAddress(config.urls().toArray(String[]::new));
        }
        RedissonClient client = Redisson.create(settings);
        Adapter.Locks locks = switch (config.peer()) {
            case "redisson" -> (name, ttl) -> mutex(client.getLock(name));
            case "redisson-fair" -> (name, ttl) -> mutex(client.getFairLock(name));
            case "redisson-fenced" -> (name, ttl) -> fencedMutex(client.getFencedLock(name));
            default -> throw new IllegalArgumentException("unknown peer: " + config.peer());
        };
        return new Adapter("Redisson " + Redisson.class.getPackage().getImplementationVersion(), locks);
    }

    private static Mutex mutex(RLock lock) {
        return () -> {
            lock.lock();
            return lock::unlock;
        };
    }

    private static Mutex fencedMutex(RFencedLock lock) {
        return () -> {
            lock.lockAndGetToken();
            return lock::unlock;
        };
    }
}
