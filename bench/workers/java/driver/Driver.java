package driver;

import com.google.gson.FieldNamingPolicy;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.function.Function;

/** The worker protocol of bench/README.md, for quorlock and its peers alike. */
public final class Driver {
    private static final Gson JSON = new GsonBuilder().setFieldNamingPolicy(FieldNamingPolicy.LOWER_CASE_WITH_UNDERSCORES).create();

    private Driver() {}

    /** Connects with the configuration in {@code args}, answers commands until the input ends, and exits. */
    public static void serve(String[] args, Function<Config, Adapter> connect) {
        int status = 1;
        try {
            Adapter adapter = connect.apply(JSON.fromJson(args[0], Config.class));
            print(Map.of("event", "ready", "info", adapter.info() + ", Java " + Runtime.version()));
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                print(answer(JSON.fromJson(line, JsonObject.class), adapter.locks()));
            }
            status = 0;
        } catch (IOException | RuntimeException e) {
            e.printStackTrace();
        } finally {
            // Redisson's threads would keep the JVM alive.
            System.exit(status);
        }
    }

    private static Object answer(JsonObject command, Adapter.Locks locks) {
        String name = command.get("cmd").getAsString();
        return switch (name) {
            case "pairs" -> JSON.fromJson(command, Repeat.class).pairs(locks);
            case "handoffs" -> JSON.fromJson(command, Repeat.class).handoffs(locks);
            case "contend" -> JSON.fromJson(command, Contend.class).run(locks);
            case "jit" -> Map.of("jit_ms", ManagementFactory.getCompilationMXBean().getTotalCompilationTime());
            default -> throw new IllegalArgumentException("unknown command: " + name);
        };
    }

    private static void print(Object reply) {
        System.out.println(JSON.toJson(reply));
    }
}
