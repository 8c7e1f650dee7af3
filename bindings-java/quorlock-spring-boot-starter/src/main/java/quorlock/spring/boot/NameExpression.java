package quorlock.spring.boot;

import java.lang.reflect.Method;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.core.convert.TypeDescriptor;
import org.springframework.expression.EvaluationContext;
import org.springframework.expression.ExpressionException;
import org.springframework.expression.TypeConverter;
import org.springframework.expression.spel.ExpressionState;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.BeanReference;
import org.springframework.expression.spel.ast.CompoundExpression;
import org.springframework.expression.spel.ast.ConstructorReference;
import org.springframework.expression.spel.ast.Indexer;
import org.springframework.expression.spel.ast.MethodReference;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.Projection;
import org.springframework.expression.spel.ast.PropertyOrFieldReference;
import org.springframework.expression.spel.ast.Selection;
import org.springframework.expression.spel.ast.Ternary;
import org.springframework.expression.spel.ast.TypeReference;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.SimpleEvaluationContext;
import org.springframework.expression.spel.support.StandardTypeConverter;
import org.springframework.util.Assert;

/** The SpEL expression for a lock's name. Only the annotation's own text is parsed, and the arguments are its variables. */
final class NameExpression {
    private static final SpelExpressionParser PARSER = new SpelExpressionParser();
    private static final TypeConverter CONVERTER = new NameConverter();

    /** What {@code Object.toString} returns, also inside the string of a record, an array or a proxy. */
    private static final Pattern IDENTITY = Pattern.compile("(\\[[A-Z]|;|[.$][A-Z0-9][\\w$]*)@[0-9a-f]{1,8}(?![\\w.])");

    private static final String EXAMPLE = "put text in single quotes, as in \"'stock/' + #id\"";

    private final SpelExpression expression;

    /** The index of each variable's argument. */
    private final Map<String, Integer> variables = new HashMap<>();

    /** Throws {@link IllegalArgumentException} for a mistake that would show only in a call, or never. */
    NameExpression(String text, Method method) {
        String[] names = new DefaultParameterNameDiscoverer().getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            variables.put("p" + i, i);
            variables.put("a" + i, i);
        }
        for (int i = 0; names != null && i < names.length; i++) {
            variables.put(names[i], i);
        }
        try {
            Assert.hasText(text, "must not be empty");
            expression = PARSER.parseRaw(text);
            check(expression.getAST(), true);
        } catch (ExpressionException error) {
            throw new IllegalArgumentException("name = \"" + text + "\": " + error.getSimpleMessage() + "; " + EXAMPLE, error);
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException("name = \"" + text + "\": " + error.getMessage(), error);
        }
    }

    /** {@code isOnRoot} says that a property here would be one of the root object, which does not exist. */
    private void check(SpelNode node, boolean isOnRoot) {
        String source = node.toStringAST();
        if (node instanceof VariableReference && !source.equals("#this")) {
            // SpEL would take it as null, and all calls would share one lock.
            Assert.isTrue(variables.containsKey(source.substring(1)),
                    "the method has no parameter " + source + "; correct it, compile with -parameters, or use #p0");
        }
        Assert.isTrue(!(isOnRoot && (node instanceof PropertyOrFieldReference || node instanceof MethodReference)),
                source + " is neither text nor a parameter; " + EXAMPLE);
        Assert.isTrue(!(node instanceof TypeReference || node instanceof BeanReference || node instanceof ConstructorReference),
                source + " is not supported; use the method's parameters, or a ${property} inside the quotes");
        boolean hasOwnRoot = node instanceof Projection || node instanceof Selection || node instanceof Indexer;
        for (int i = 0; i < node.getChildCount(); i++) {
            check(node.getChild(i), isOnRoot && !hasOwnRoot && !(node instanceof CompoundExpression && i > 0));
        }
    }

    List<String> evaluate(@Nullable Object[] arguments) {
        EvaluationContext context = SimpleEvaluationContext.forReadOnlyDataBinding().withInstanceMethods().withTypeConverter(CONVERTER).build();
        variables.forEach((name, index) -> context.setVariable(name, arguments[index]));
        refuseNull(expression.getAST(), new ExpressionState(context));
        Object value = expression.getValue(context);
        Stream<?> names = value instanceof Collection<?> many ? many.stream() : Stream.of(value);
        return names.map(NameExpression::toName).distinct().toList();
    }

    /** Spring 7 appends "null" without asking the converter. */
    private static void refuseNull(SpelNode node, ExpressionState state) {
        if (node instanceof OpPlus) {
            IntStream.range(0, node.getChildCount()).forEach(i -> refuseNull(node.getChild(i), state));
        } else if (node instanceof Ternary) {
            refuseNull(node.getChild(Boolean.TRUE.equals(node.getChild(0).getValue(state)) ? 1 : 2), state);
        } else {
            Assert.notNull(node.getValue(state), () -> node.toStringAST() + " is null");
        }
    }

    /** A value's string must be the same in every process. Otherwise each call would get a lock of its own. */
    private static String toName(@Nullable Object value) {
        if (value == null) {
            throw new IllegalArgumentException("a part of the name is null");
        }
        Assert.isTrue(!(value instanceof Collection || value instanceof Map),
                "a part of the name is a collection; for one lock per element, write #ids.!['stock/' + #this]");
        String text = value instanceof Enum<?> constant ? constant.name() : value.toString();
        boolean isIdentity = text.startsWith(value.getClass().getName() + "@") || IDENTITY.matcher(text).find();
        Assert.isTrue(value instanceof CharSequence || !isIdentity,
                () -> "a part of the name is a " + value.getClass().getName() + ", which is or has an object without toString; use its ID");
        return text;
    }

    /** Converts the operands of {@code +}. */
    private static final class NameConverter extends StandardTypeConverter {
        @Override
        public boolean canConvert(@Nullable TypeDescriptor source, TypeDescriptor target) {
            return target.getType() == String.class || super.canConvert(source, target);
        }

        @Override
        public @Nullable Object convertValue(@Nullable Object value, @Nullable TypeDescriptor source, TypeDescriptor target) {
            return target.getType() == String.class ? toName(value) : super.convertValue(value, source, target);
        }
    }
}
