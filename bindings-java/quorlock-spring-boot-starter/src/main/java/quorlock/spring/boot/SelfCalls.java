package quorlock.spring.boot;

import java.io.IOException;
import java.io.InputStream;
import java.lang.classfile.Attributes;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassModel;
import java.lang.classfile.CodeModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.ClassDesc;
import java.lang.constant.ConstantDescs;
import java.lang.constant.DirectMethodHandleDesc;
import java.lang.constant.DirectMethodHandleDesc.Kind;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.annotation.AnnotatedElementUtils;
import quorlock.spring.boot.CallsWithBean.Call;

/**
 * Refuses a bean that calls its own {@link WithLock} method on {@code this}, because that call bypasses the proxy and takes no lock.
 *
 * <p>The search starts at the constructors, and at each method that the proxy passes on without a lock. It does not start at a locked method,
 * whose lock may cover its calls. It skips a class file that cannot be read.
 */
final class SelfCalls {
    private static final Set<String> KOTLIN_REFERENCES = Set.of("kotlin/jvm/internal/FunctionReferenceImpl", "kotlin/jvm/internal/AdaptedFunctionReference");

    private final Class<?> beanClass;
    private final Set<Method> entries;
    private final Map<ClassDesc, Optional<ClassModel>> classFiles = new HashMap<>();
    private final Set<Visit> visited = new HashSet<>();
    private final Set<String> found = new TreeSet<>();

    /** {@code entry} is the name of the method or constructor from which the search has come. */
    private record Visit(String entry, Call call) {}

    private SelfCalls(Class<?> beanClass) {
        this.beanClass = beanClass;
        entries = methodsOf(beanClass).map(this::implementationOf).filter(this::isEntry).collect(Collectors.toSet());
    }

    /** Throws {@link IllegalStateException} with all such calls. */
    static void refuse(Class<?> beanClass) {
        // In a default method of a repository, `this` is the proxy.
        Set<String> calls = beanClass.isInterface() ? Set.of() : new SelfCalls(beanClass).find();
        if (!calls.isEmpty()) {
            throw new IllegalStateException("cannot protect " + beanClass.getName() + ": a call of a @WithLock method on `this` takes no lock, but "
                    + String.join(", and ", calls) + ". Call it from another bean, or through a reference to this bean that is injected with"
                    + " @Lazy. If the caller already holds that lock, move the method's body into a private method, and call that one");
        }
    }

    private Set<String> find() {
        for (Method entry : entries) {
            search(nameOf(entry), entry, receiver());
        }
        supertypesOf(beanClass).forEach(type -> bytecodeOf(describe(type))
                .filter(method -> method.methodName().equalsString(ConstantDescs.INIT_NAME))
                .forEach(constructor -> search("the constructor of " + type.getSimpleName(), constructor, receiver())));
        return found;
    }

    /** A final method runs on the proxy itself, and so does a bridge, so their calls are intercepted. */
    private boolean isEntry(Method method) {
        boolean isPassedOn = (method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL)) == 0 && !method.isSynthetic();
        return isPassedOn && !method.isBridge() && !isLocked(method) && !isLibraryDefault(method);
    }

    /** A bean that implements {@code Consumer} inherits {@code andThen}, which calls {@code accept}, although nothing may use it. */
    private boolean isLibraryDefault(Method method) {
        return method.isDefault()
                && !Objects.equals(method.getDeclaringClass().getProtectionDomain().getCodeSource(), beanClass.getProtectionDomain().getCodeSource());
    }

    private void search(String entry, Method method, BitSet beanSlots) {
        bytecodeOf(describe(method.getDeclaringClass()))
                .filter(it -> matches(method, it.methodName().stringValue(), it.methodType().stringValue()))
                .forEach(it -> search(entry, it, beanSlots));
    }

    private void search(String entry, MethodModel method, BitSet beanSlots) {
        method.findAttribute(Attributes.code()).ifPresent(code -> CallsWithBean.find(code, beanSlots).forEach(call -> follow(entry, call)));
    }

    private void follow(String entry, Call call) {
        DirectMethodHandleDesc target = call.target();
        if (!visited.add(new Visit(entry, call))) {
            return;
        }
        if (target.kind() == Kind.CONSTRUCTOR) {
            callsOfKotlinReference(target.owner()).forEach(referenced -> follow(entry, referenced));
        } else if (target.kind() == Kind.STATIC || target.kind() == Kind.INTERFACE_STATIC || call.beanSlots().get(0)) {
            resolve(target).ifPresent(method -> {
                if (isLocked(method)) {
                    found.add(entry + " calls " + nameOf(method));
                } else if (!entries.contains(method)) {
                    search(entry, method, call.beanSlots());
                }
            });
        }
    }

    /** Kotlin compiles {@code this::sell} to a class, whose only call of the bean's class is on the object that it was created with. */
    private List<Call> callsOfKotlinReference(ClassDesc type) {
        return classFile(type).filter(file -> file.superclass().filter(parent -> KOTLIN_REFERENCES.contains(parent.asInternalName())).isPresent())
                .stream().flatMap(file -> file.methods().stream()).flatMap(method -> method.code().stream()).flatMap(CodeModel::elementStream)
                .flatMap(element -> element instanceof InvokeInstruction call ? Stream.of(new Call(CallsWithBean.targetOf(call), receiver())) : Stream.empty())
                .toList();
    }

    /** Returns the method that the call runs, unless it belongs to another class than the bean's and its supertypes. */
    private Optional<Method> resolve(DirectMethodHandleDesc target) {
        boolean isVirtual = target.kind() == Kind.VIRTUAL || target.kind() == Kind.INTERFACE_VIRTUAL;
        return supertypesOf(beanClass).filter(type -> describe(type).equals(target.owner())).flatMap(SelfCalls::methodsOf)
                .filter(method -> matches(method, target.methodName(), target.lookupDescriptor()))
                .findFirst()
                .map(method -> isVirtual ? implementationOf(method) : method);
    }

    private Method implementationOf(Method method) {
        return Modifier.isStatic(method.getModifiers()) ? method : AopUtils.getMostSpecificMethod(method, beanClass);
    }

    private Stream<MethodModel> bytecodeOf(ClassDesc type) {
        return classFile(type).stream().flatMap(file -> file.methods().stream());
    }

    private Optional<ClassModel> classFile(ClassDesc type) {
        return classFiles.computeIfAbsent(type, _ -> {
            String descriptor = type.descriptorString();
            try (InputStream file = beanClass.getResourceAsStream("/" + descriptor.substring(1, descriptor.length() - 1) + ".class")) {
                return file == null ? Optional.empty() : Optional.of(ClassFile.of().parse(file.readAllBytes()));
            } catch (IOException | IllegalArgumentException unreadable) {
                return Optional.empty();
            }
        });
    }

    /** The classes come before the interfaces, as in the JVM's search for a method. */
    private static Stream<Class<?>> supertypesOf(Class<?> type) {
        List<Class<?>> classes = Stream.<Class<?>>iterate(type, it -> it != null && it != Object.class, Class::getSuperclass).toList();
        Stream<Class<?>> interfaces = classes.stream().flatMap(it -> Arrays.stream(it.getInterfaces())).flatMap(SelfCalls::supertypesOf);
        return Stream.concat(classes.stream(), interfaces).distinct();
    }

    private static Stream<Method> methodsOf(Class<?> type) {
        return supertypesOf(type).flatMap(it -> Arrays.stream(it.getDeclaredMethods()));
    }

    private static boolean matches(Method method, String name, String descriptor) {
        return method.getName().equals(name) && MethodType.methodType(method.getReturnType(), method.getParameterTypes()).descriptorString().equals(descriptor);
    }

    private static boolean isLocked(Method method) {
        return AnnotatedElementUtils.hasAnnotation(method, WithLock.class);
    }

    private static ClassDesc describe(Class<?> type) {
        return ClassDesc.of(type.getName());
    }

    private static String nameOf(Method method) {
        return method.getDeclaringClass().getSimpleName() + "." + method.getName();
    }

    private static BitSet receiver() {
        BitSet slots = new BitSet();
        slots.set(0);
        return slots;
    }
}
