package quorlock;

import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Makes the reads of {@link Lock#getOrRun} see the last holder's commit on a thread of Spring, or refuses the call. This module does not
 * depend on Spring.
 */
final class SpringReads {
    /** The resources that answer a repeated read from memory. */
    private static final Set<String> SESSIONS = Set.of("org.springframework.orm.jpa.EntityManagerHolder", "org.mybatis.spring.SqlSessionHolder");

    private static final String OPT_OUT = "; if neither function uses it, set releaseBeforeCommit(true)";
    private static final @Nullable Spring SPRING = Spring.find();

    private SpringReads() {}

    /** The methods of Spring's TransactionSynchronizationManager, and the starter's {@code SessionUpdate} if that is present. */
    private record Spring(Method isActive, Method resources, @Nullable Consumer<String> updateSessions) {
        static @Nullable Spring find() {
            try {
                Class<?> manager = Class.forName("org.springframework.transaction.support.TransactionSynchronizationManager");
                return new Spring(manager.getMethod("isActualTransactionActive"), manager.getMethod("getResourceMap"), findStarter());
            } catch (ReflectiveOperationException | LinkageError absent) {
                return null;
            }
        }

        @SuppressWarnings("unchecked")
        private static @Nullable Consumer<String> findStarter() {
            try {
                Constructor<?> constructor = Class.forName("quorlock.spring.boot.SessionUpdate").getDeclaredConstructor();
                return constructor.trySetAccessible() ? (Consumer<String>) constructor.newInstance() : null;
            } catch (ReflectiveOperationException | LinkageError absent) {
                return null;
            }
        }

        boolean hasTransaction() {
            return (Boolean) call(isActive);
        }

        boolean hasSession() {
            return ((Map<?, ?>) call(resources)).values().stream()
                    .flatMap(resource -> Stream.<Class<?>>iterate(resource.getClass(), type -> type != null, Class::getSuperclass))
                    .anyMatch(type -> SESSIONS.contains(type.getName()));
        }

        private static Object call(Method getter) {
            try {
                return getter.invoke(null);
            } catch (ReflectiveOperationException inaccessible) {
                throw new InternalException("cannot ask Spring for this thread's transaction: " + inaccessible);
            }
        }
    }

    /** Throws if a miss could not be handled. It does so on a hit too, so that the program's first test shows it. */
    static void check(Lock lock) {
        if (SPRING == null) {
            return;
        }
        if (SPRING.hasTransaction()) {
            throw refusal(lock, "is inside a Spring transaction, which can hide the last holder's commit, and would commit after the release:"
                    + " call it outside the transaction, and begin one in make");
        }
        if (SPRING.updateSessions == null && SPRING.hasSession()) {
            throw refusal(lock, "has a JPA or MyBatis session on its thread, as with open-in-view, which would answer a second read from"
                    + " memory: add quorlock-spring-boot-starter, or close the session");
        }
    }

    /** Call this before each read but the first, which may have opened a session. */
    static void update(Lock lock) {
        check(lock);
        if (SPRING != null && SPRING.updateSessions != null) {
            SPRING.updateSessions.accept(describe(lock));
        }
    }

    private static InvalidArgumentException refusal(Lock lock, String problem) {
        return new InvalidArgumentException(describe(lock) + " " + problem + OPT_OUT);
    }

    private static String describe(Lock lock) {
        return Native.call("events.oneLine", "getOrRun of " + lock).string();
    }
}
