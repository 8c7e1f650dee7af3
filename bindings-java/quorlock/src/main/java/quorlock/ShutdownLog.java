package quorlock;

import java.util.logging.Logger;

/**
 * Writes the events of a graceful shutdown. The default {@code System.Logger} is java.util.logging, whose own shutdown hook removes all
 * handlers, including the bridge to SLF4J.
 */
final class ShutdownLog {
    private static final boolean USES_JAVA_UTIL_LOGGING =
            "java.logging".equals(System.LoggerFinder.getLoggerFinder().getClass().getModule().getName());

    private ShutdownLog() {}

    static boolean isNeeded() {
        return USES_JAVA_UTIL_LOGGING && !Handlers.exist() && ExitHook.isExiting();
    }

    /** A separate class, because a runtime image may lack the module java.logging. */
    private static final class Handlers {
        static boolean exist() {
            for (Logger logger = Logger.getLogger("quorlock"); logger != null; logger = logger.getParent()) {
                if (logger.getHandlers().length > 0) {
                    return true;
                }
            }
            return false;
        }
    }

    /** Uses SLF4J if the program has it. Otherwise warnings and errors go to standard error. */
    static void write(System.Logger.Level level, String message) {
        if (!writeToSlf4j(level, message) && level.getSeverity() >= System.Logger.Level.WARNING.getSeverity()) {
            System.err.println("quorlock " + level + ": " + message);
        }
    }

    private static boolean writeToSlf4j(System.Logger.Level level, String message) {
        String method = switch (level) {
            case ERROR -> "error";
            case WARNING -> "warn";
            case INFO -> "info";
            default -> "debug";
        };
        try {
            Object logger = Class.forName("org.slf4j.LoggerFactory").getMethod("getLogger", String.class).invoke(null, "quorlock");
            // Without a provider, SLF4J discards everything. One of its providers writes to java.util.logging.
            if (logger.getClass().getSimpleName().matches("NOPLogger|JDK14LoggerAdapter")) {
                return false;
            }
            Class.forName("org.slf4j.Logger").getMethod(method, String.class).invoke(logger, message);
            return true;
        } catch (ReflectiveOperationException | LinkageError absent) {
            return false;
        }
    }
}
