import com.google.gson.FieldNamingPolicy;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.BiFunction;
import java.util.stream.IntStream;

/** The protocol of the Java feature workers (bench/README.md). An exception in any call ends the worker. */
final class Driver {
    static final Gson JSON = new GsonBuilder().setFieldNamingPolicy(FieldNamingPolicy.LOWER_CASE_WITH_UNDERSCORES).create();

    /** Threads are reused, so that a library's thread-local state stays warm as it does in a server. */
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    interface Call {
        void run() throws Exception;
    }

    private Driver() {}

    static void check(boolean succeeded) {
        if (!succeeded) {
            throw new IllegalStateException("a call was refused, or returned a wrong result");
        }
    }

    static void serve(String info, BiFunction<Setup, Integer, Call> makeCall) {
        int status = 1;
        try {
            IO.println(JSON.toJson(Map.of("event", "ready", "info", info + ", Java " + Runtime.version())));
            List<Call> calls = List.of();
            for (String line = IO.readln(); line != null; line = IO.readln()) {
                JsonObject command = JSON.fromJson(line, JsonObject.class);
                if (command.get("cmd").getAsString().equals("setup")) {
                    Setup setup = JSON.fromJson(command, Setup.class);
                    calls = IntStream.range(0, setup.tasks()).mapToObj(caller -> makeCall.apply(setup, caller)).toList();
                    IO.println("{}");
                } else {
                    long count = run(calls, command.get("n").getAsLong(), System.nanoTime() + command.get("ms").getAsLong() * 1_000_000);
                    IO.println(JSON.toJson(Map.of("calls", count)));
                }
            }
            status = 0;
        } catch (Throwable error) {
            error.printStackTrace();
        } finally {
            // The libraries' threads would keep the JVM alive.
            System.exit(status);
        }
    }

    private static long run(List<Call> calls, long least, long deadline) throws Exception {
        long total = 0;
        for (Future<Long> count : THREADS.invokeAll(calls.stream().map(call -> repeat(call, least, deadline)).toList())) {
            total += count.get();
        }
        return total;
    }

    private static Callable<Long> repeat(Call call, long least, long deadline) {
        return () -> {
            long count = 0;
            for (; count < least || System.nanoTime() < deadline; count++) {
                call.run();
            }
            return count;
        };
    }
}
