import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RBucket;
import org.redisson.api.RLock;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import redis.clients.jedis.Jedis;

/** The same features with Redisson, and with Jedis for transactions and scripts. Locks get no lease time, so their watchdog is on. */
final class Peers {
    private static final Map<Integer, RedissonClient> CLIENTS = new HashMap<>();
    private static final Map<List<Integer>, Jedis> CONNECTIONS = new HashMap<>();

    private Peers() {}

    public static void main(String[] args) {
        Driver.serve("Redisson " + version(Redisson.class) + ", Jedis " + version(Jedis.class), Peers::makeCall);
    }

    private static String version(Class<?> type) {
        return type.getProtectionDomain().getCodeSource().getLocation().getPath().replaceAll(".*-(\\d.*)\\.jar", "$1");
    }

    private static RedissonClient connect(int port) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port);
        return Redisson.create(config);
    }

    private static Jedis ownConnection(Setup setup, int caller) {
        return CONNECTIONS.computeIfAbsent(List.of(setup.port(), caller), _ -> new Jedis("127.0.0.1", setup.port()));
    }

    private static Driver.Call makeCall(Setup setup, int caller) {
        RedissonClient client = CLIENTS.computeIfAbsent(setup.port(), Peers::connect);
        String key = setup.key();
        String own = key + "/" + caller;
        List<String> names = setup.ownNames(caller);
        if (caller == 0) {
            configure(client, setup);
        }
        return switch (setup.feature()) {
            case "lock" -> () -> pair(client.getLock(own));
            case "multi-lock" -> () -> pair(client.getMultiLock(names.stream().map(client::getLock).toArray(RLock[]::new)));
            case "semaphore" -> () -> {
                var semaphore = client.getPermitExpirableSemaphore(key);
                semaphore.release(semaphore.acquire(Setup.TTL.toSeconds(), TimeUnit.SECONDS));
            };
            case "hold-permit" -> () -> client.getPermitExpirableSemaphore(key).acquire(Setup.HOLDER_TTL.toSeconds(), TimeUnit.SECONDS);
            case "read-lock" -> () -> pair(client.getReadWriteLock(key).readLock());
            // Each reader gets a thread ID that no real thread has, or it would only reenter the lock.
            case "hold-reader" -> () -> client.getReadWriteLock(key).readLock()
                    .lockAsync(Setup.HOLDER_TTL.toSeconds(), TimeUnit.SECONDS, Long.MAX_VALUE - Setup.SERIAL.getAndIncrement()).get();
            case "write-lock" -> () -> pair(client.getReadWriteLock(own).writeLock());
            case "rate-limit" -> {
                RRateLimiter limiter = client.getRateLimiter(key);
                yield () -> Driver.check(limiter.tryAcquire());
            }
            case "user-limits" -> () -> Driver.check(client.getRateLimiter(setup.nextUser()).tryAcquire());
            case "new-job", "cached-job" -> {
                String result = "x".repeat(setup.size());
                yield () -> Driver.check(runOnce(client, setup.nextJob(), result).equals(result));
            }
            case "transaction" -> {
                Jedis jedis = ownConnection(setup, caller);
                yield () -> increment(jedis, names);
            }
            case "script" -> {
                Jedis jedis = ownConnection(setup, caller);
                String digest = jedis.scriptLoad(setup.script());
                yield () -> Driver.check((Long) jedis.evalsha(digest, names, List.of()) == setup.size());
            }
            default -> throw new IllegalArgumentException("unknown feature: " + setup.feature());
        };
    }

    /** Stores the number of permits or the rate on the server, which Redisson requires before the first call. */
    private static void configure(RedissonClient client, Setup setup) {
        Duration per = Duration.ofMillis(setup.perMs());
        switch (setup.feature()) {
            case "semaphore", "hold-permit" -> client.getPermitExpirableSemaphore(setup.key()).trySetPermits(setup.size());
            case "rate-limit" -> client.getRateLimiter(setup.key()).trySetRate(RateType.OVERALL, setup.limit(), per);
            case "user-limits" -> IntStream.range(0, setup.size())
                    .mapToObj(user -> client.getRateLimiter(setup.user(user)).trySetRateAsync(RateType.OVERALL, setup.limit(), per))
                    .toList()
                    .forEach(reply -> reply.toCompletableFuture().join());
            default -> {}
        }
    }

    private static void pair(Lock lock) {
        lock.lock();
        lock.unlock();
    }

    private static String runOnce(RedissonClient client, String name, String result) {
        RBucket<String> bucket = client.getBucket(name, StringCodec.INSTANCE);
        String value = bucket.get();
        if (value != null) {
            return value;
        }
        Lock lock = client.getLock(name + ":lock");
        lock.lock();
        try {
            value = bucket.get();
            if (value == null) {
                bucket.set(result, Setup.KEEP);
            }
            return Objects.requireNonNullElse(value, result);
        } finally {
            lock.unlock();
        }
    }

    private static void increment(Jedis jedis, List<String> names) {
        jedis.watch(names.toArray(String[]::new));
        long[] values = names.stream().mapToLong(name -> Long.parseLong(Objects.requireNonNullElse(jedis.get(name), "0"))).toArray();
        try (var transaction = jedis.multi()) {
            for (int i = 0; i < values.length; i++) {
                transaction.set(names.get(i), Long.toString(values[i] + 1));
            }
            Driver.check(transaction.exec() != null);
        }
    }
}
