import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;

/** The command {@code setup}, and the names that its callers use. */
record Setup(String feature, int port, int tasks, String key, int size, int names, int strict, long limit, long perMs, String script) {
    static final Duration TTL = Duration.ofSeconds(30);
    static final Duration KEEP = Duration.ofMinutes(10);
    /** Holders outlast the run without a renewal. */
    static final Duration HOLDER_TTL = Duration.ofHours(1);

    static final AtomicLong SERIAL = new AtomicLong();

    List<String> ownNames(int caller) {
        return IntStream.range(0, names).mapToObj(number -> key + "/" + caller + "/" + number).toList();
    }

    String user(long number) {
        return key + "/" + number % size;
    }

    String nextUser() {
        return user(SERIAL.getAndIncrement());
    }

    String nextJob() {
        return feature.equals("new-job") ? key + "/" + SERIAL.getAndIncrement() : key;
    }
}
