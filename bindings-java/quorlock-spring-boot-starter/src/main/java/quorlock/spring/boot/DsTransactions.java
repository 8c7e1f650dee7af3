package quorlock.spring.boot;

import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ReflectionUtils;

/** The transactions of dynamic-datasource's {@code @DSTransactional}, which Spring does not know of. */
final class DsTransactions {
    private static final @Nullable Method GET_ID = find();

    private DsTransactions() {}

    /** Returns the ID of the thread's transaction, or null outside one. */
    static @Nullable Object current() {
        return GET_ID == null ? null : ReflectionUtils.invokeMethod(GET_ID, null);
    }

    private static @Nullable Method find() {
        try {
            return Class.forName("com.baomidou.dynamic.datasource.tx.TransactionContext").getMethod("getXID");
        } catch (ReflectiveOperationException | LinkageError absent) {
            return null;
        }
    }
}
