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

/** Holds the lock while a method and its transaction run. It precedes Spring's transaction interceptor. */
final class LockInterceptor implements MethodInterceptor {
    private final Supplier<Client> client;
    private final Function<Method, LockedMethod> methods;

    LockInterceptor(Supplier<Client> client, Function<Method, LockedMethod> methods) {
        this.client = client;
        this.methods = methods;
    }

    @Override
    @SuppressWarnings("try") // The inner interceptor finds the call on the thread.
    public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
        LockedMethod method = methods.apply(invocation.getMethod());
        List<String> names = method.names(invocation.getArguments());
        Lock lock = method.lock(client.get(), names);
        try (LockedCall call = LockedCall.enter(method, names, lock, lock.acquire())) {
            return invocation.proceed();
        }
    }
}
