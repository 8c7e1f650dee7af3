import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.logging.Level;
import java.util.logging.Logger;
import quorlock.Atomic;
import quorlock.Client;
import quorlock.Lease;
import quorlock.Lock;
import quorlock.Rate;
import quorlock.RateLimit;

/** The features of quorlock's blocking Java API. */
final class Ours {
    private record Config(Long serverTimeoutMs) {}

    private static final Logger LOG = Logger.getLogger("quorlock");
    private static final Map<Integer, Client> CLIENTS = new HashMap<>();
    private static final List<Lease> HELD = new ArrayList<>();

    private Ours() {}

    public static void main(String[] args) {
        // By default, every cached run-once call would print a line.
        LOG.setLevel(Level.WARNING);
        Long timeoutMs = Driver.JSON.fromJson(args[0], Config.class).serverTimeoutMs();
        Duration timeout = timeoutMs == null ? null : Duration.ofMillis(timeoutMs);
        Driver.serve("quorlock " + Client.version(), (setup, caller) -> makeCall(connect(setup.port(), timeout), setup, caller));
    }

    private static Client connect(int port, Duration serverTimeout) {
        return CLIENTS.computeIfAbsent(port, _ -> Client.builder("redis://127.0.0.1:" + port).serverTimeout(serverTimeout).build());
    }

    private static Driver.Call makeCall(Client client, Setup setup, int caller) {
        String key = setup.key();
        String own = key + "/" + caller;
        int size = setup.size();
        List<String> names = setup.ownNames(caller);
        Atomic atomic = client.atomic();
        return switch (setup.feature()) {
            case "lock" -> () -> pair(client.lock(own));
            case "multi-lock" -> () -> pair(client.lockAll(names));
            case "semaphore" -> () -> pair(client.semaphore(key, size).permit());
            case "hold-permit" -> () -> HELD.add(client.semaphore(key, size).permit().ttl(Setup.HOLDER_TTL).acquire());
            case "read-lock" -> () -> pair(client.rwLock(key).read());
            case "hold-reader" -> () -> HELD.add(client.rwLock(key).read().ttl(Setup.HOLDER_TTL).acquire());
            case "write-lock" -> () -> pair(client.rwLock(own).write());
            case "rate-limit" -> {
                RateLimit limiter = client.rateLimit(key, rate(setup));
                yield () -> Driver.check(limiter.take(1).allowed());
            }
            case "user-limits" -> {
                Rate rate = rate(setup);
                yield () -> Driver.check(client.rateLimit(setup.nextUser(), rate).take(1).allowed());
            }
            case "new-job", "cached-job" -> {
                String result = "x".repeat(size);
                yield () -> Driver.check(client.runOnce(setup.nextJob(), Setup.KEEP).call(_ -> result).text().orElseThrow().equals(result));
            }
            case "transaction" -> () -> atomic.transaction(names).run(attempt -> {
                for (String name : names) {
                    attempt.queue("SET", name, Long.parseLong(attempt.get(name).orElse("0")) + 1);
                }
            });
            case "script" -> () -> Driver.check(atomic.eval(names, setup.script()).integer() == size);
            default -> throw new IllegalArgumentException("unknown feature: " + setup.feature());
        };
    }

    private static void pair(Lock lock) {
        Driver.check(lock.acquire().release());
    }

    private static Rate rate(Setup setup) {
        Rate rate = Rate.of(setup.limit(), Duration.ofMillis(setup.perMs()));
        return setup.strict() == 1 ? rate.strict() : rate;
    }
}
