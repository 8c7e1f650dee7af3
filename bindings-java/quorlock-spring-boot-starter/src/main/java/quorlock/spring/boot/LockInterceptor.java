package quorlock.spring.boot;

import java.lang.reflect.Method;
import java.util.List;
import java.util.function.Function;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import quorlock.Client;
import quorlock.Lock;
import quorlock.LockLostException;

/** Holds the lock while a method and its transaction run. It precedes Spring's transaction interceptor. */
final class LockInterceptor implements MethodInterceptor {
    private final Supplier<Client> client;
    private final Function<Method, LockedMethod> methods;

    LockInterceptor(Supplier<Client> client, Function<Method, LockedMethod> methods) {
        this.client = client;
        this.methods = methods;
    }

    @Override
    public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
        LockedMethod method = methods.apply(invocation.getMethod());
        List<String> names = method.names(invocation.getArguments());
        Lock lock = method.lock(client.get(), names);
        Run run = new Run();
        try {
            lock.run(lease -> {
                try (LockedCall call = LockedCall.enter(method, names, lock, lease)) {
                    run.result = invocation.proceed();
                    run.isSafe = call.fenced != null;
                }
            });
        } catch (LockLostException lost) {
            // The claim has ordered the transaction before the next holder's. An error would make the caller repeat it.
            if (!run.isSafe) {
                throw lost;
            }
        }
        return run.result;
    }

    private static final class Run {
        @Nullable Object result;
        boolean isSafe;
    }
}
