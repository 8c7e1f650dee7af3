package quorlock.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.invoke.MethodType;
import java.lang.module.ModuleFinder;
import java.lang.module.ModuleReader;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import quorlock.Client;

/** Keeps {@link Operations} complete. */
class OperationListTest {
    /** The gate has no server and no scope. Each {@code run} only calls that of a lock or job. */
    private static final Set<String> EXCUSED = Operations.methods("FenceGate admit\nSemaphore run\nScheduledJobBuilder run");

    /** Returns the jar's public methods, without those of exceptions, records, enums and interfaces, which only carry data or a body. */
    static List<Method> publicMethods() throws Exception {
        Path jar = Path.of(Client.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        List<Method> methods = new ArrayList<>();
        try (ModuleReader reader = ModuleFinder.of(jar).find("quorlock").orElseThrow().open(); Stream<String> files = reader.list()) {
            for (String file : files.filter(name -> name.matches("quorlock/[^-]*\\.class")).toList()) {
                Class<?> type = Class.forName(file.replace(".class", "").replace('/', '.'), false, Client.class.getClassLoader());
                boolean isData = Throwable.class.isAssignableFrom(type) || type.isRecord() || type.isEnum() || type.isInterface();
                if (Modifier.isPublic(type.getModifiers()) && !isData) {
                    Stream.of(type.getDeclaredMethods()).filter(it -> Modifier.isPublic(it.getModifiers()) && !it.isSynthetic()).forEach(methods::add);
                }
            }
        }
        return methods;
    }

    /** Returns the constant pools of these classes, which name each method that they call. */
    static String callsOf(Class<?>... classes) {
        StringWriter text = new StringWriter();
        for (Class<?> type : classes) {
            String file = type.getResource(type.getSimpleName() + ".class").toString();
            assertEquals(0, ToolProvider.findFirst("javap").orElseThrow().run(new PrintWriter(text), new PrintWriter(text), "-v", file), text::toString);
        }
        return text.toString();
    }

    /** A lambda always selects the overload with a ThrowingBody or ThrowingTask, which calls the other one. */
    static boolean isIn(String calls, Method method) {
        String call = method.getDeclaringClass().getName().replace('.', '/') + "." + method.getName() + ":"
                + MethodType.methodType(method.getReturnType(), method.getParameterTypes()).toMethodDescriptorString();
        return calls.contains(call) || calls.contains(call.replaceFirst("\\(Lquorlock/(Body|Task);", "(Lquorlock/Throwing$1;"));
    }

    @Test
    void eachPublicMethodIsInAnOperationOrExcused() throws Exception {
        String calls = callsOf(Operations.class, Caller.class);
        assertEquals(List.of(), publicMethods().stream()
                .filter(method -> !isIn(calls, method))
                .filter(method -> !Operations.LOCAL.contains(Operations.nameOf(method)) && !EXCUSED.contains(Operations.nameOf(method)))
                .toList(), "call these in Operations, or add them to its local methods");
    }

    @Test
    void eachExcuseNamesAPublicMethod() throws Exception {
        List<String> names = publicMethods().stream().map(Operations::nameOf).toList();
        assertEquals(List.of(), Stream.concat(Operations.LOCAL.stream(), EXCUSED.stream()).filter(name -> !names.contains(name)).toList());
    }
}
