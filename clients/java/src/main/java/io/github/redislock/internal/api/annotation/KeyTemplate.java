package io.github.redislock.internal.api.annotation;

import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.expression.EvaluationContext;
import org.springframework.expression.EvaluationException;
import org.springframework.expression.Expression;
import org.springframework.expression.ParseException;
import org.springframework.expression.ParserContext;
import org.springframework.expression.common.CompositeStringExpression;
import org.springframework.expression.spel.SpelEvaluationException;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.BeanReference;
import org.springframework.expression.spel.ast.CompoundExpression;
import org.springframework.expression.spel.ast.Indexer;
import org.springframework.expression.spel.ast.MethodReference;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.Projection;
import org.springframework.expression.spel.ast.PropertyOrFieldReference;
import org.springframework.expression.spel.ast.Selection;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.StandardEvaluationContext;

import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The template of a lock's key, such as {@code stock:#{#item}}. It is parsed once, before any call,
 * so a method argument is only ever a value and is never parsed as an expression.
 */
final class KeyTemplate {
    /**
     * Matches a variable in another syntax: {@code #item} as in {@code @Cacheable}, <code>{item}
     * </code> as in a URL template, or {@code $item} as in Kotlin.
     */
    private static final Pattern STRAY_VARIABLE = Pattern.compile("([#{$])(\\p{Alpha}[\\w.]*)");

    /**
     * Matches a placeholder in the syntax of {@code MessageFormat}, of a logger or of {@code
     * String.format}.
     */
    private static final Pattern STRAY_POSITION =
            Pattern.compile("\\{\\d?}|%(\\d\\$)?\\d*[sd](?!\\p{Alpha})");

    private static final Pattern PROPERTY = Pattern.compile("\\$\\{([\\w.]+)}");

    private static final Pattern VARIABLE = Pattern.compile("#(\\w+)");

    private final String template;
    private final List<Expression> parts;
    private final Class<?>[] types;

    /** The names of the method's parameters, or null if the class was compiled without them. */
    private final String[] names;

    /** Maps each variable that an expression may use to the index of its parameter. */
    private final Map<String, Integer> variables;

    KeyTemplate(String written, Method method, UnaryOperator<String> properties) {
        types = method.getParameterTypes();
        names = new DefaultParameterNameDiscoverer().getParameterNames(method);
        variables = variablesOf(method);
        template = resolve(written, properties);
        parts = parse();
        boolean isConstant = parts.stream().noneMatch(SpelExpression.class::isInstance);
        for (Expression part : parts) {
            if (part instanceof SpelExpression expression) {
                checkExpression(expression.getAST());
            } else {
                checkText(part.getExpressionString(), isConstant);
            }
        }
    }

    /**
     * Returns a key with its properties resolved and its parameters named by position, so that two
     * spellings can be compared. This validates nothing.
     *
     * @param annotated the method that has the key, which may have its own names for the parameters
     */
    static String normalize(
            String written,
            Method annotated,
            Method implementation,
            UnaryOperator<String> properties) {
        String resolved;
        try {
            resolved = properties.apply(written);
        } catch (IllegalArgumentException unset) {
            return written;
        }
        Map<String, Integer> positions = variablesOf(annotated);
        positions.putAll(variablesOf(implementation));
        return VARIABLE.matcher(resolved)
                .replaceAll(found ->
                        positions.containsKey(found.group(1))
                                ? "#p" + positions.get(found.group(1))
                                : found.group());
    }

    private static Map<String, Integer> variablesOf(Method method) {
        Map<String, Integer> variables = new HashMap<>();
        for (int position = 0; position < method.getParameterCount(); position++) {
            variables.put("p" + position, position);
            variables.put("a" + position, position);
        }
        String[] names = new DefaultParameterNameDiscoverer().getParameterNames(method);
        for (int position = 0; names != null && position < names.length; position++) {
            variables.put(names[position], position);
        }
        return variables;
    }

    String fill(Object... arguments) {
        EvaluationContext context = new StandardEvaluationContext();
        variables.forEach((name, position) -> context.setVariable(name, arguments[position]));
        StringBuilder key = new StringBuilder();
        for (Expression part : parts) {
            key.append(KeyValues.text(evaluate(part, context)));
        }
        return key.toString();
    }

    private Object evaluate(Expression part, EvaluationContext context) {
        Object value;
        try {
            value = part.getValue(context);
        } catch (EvaluationException failure) {
            String remedy = isAboutNull(failure) ? ": pass a value that is not null" : "";
            throw new IllegalArgumentException(
                    describe("fails: " + failure.getMessage() + remedy), failure);
        }
        if (value == null) {
            throw fault(
                    "gets null from %1$s: pass a value, or write a default as in #{%1$s ?: 'none'}"
                            .formatted(part.getExpressionString()));
        }
        if (!KeyValues.accepts(value)) {
            throw wrongType(part.getExpressionString(), value.getClass());
        }
        return value;
    }

    private static boolean isAboutNull(EvaluationException failure) {
        return failure instanceof SpelEvaluationException spel
                && spel.getMessageCode().name().contains("NULL");
    }

    private String resolve(String written, UnaryOperator<String> properties) {
        String resolved;
        try {
            resolved = properties.apply(written);
        } catch (IllegalArgumentException unset) {
            throw new IllegalArgumentException(describeUnset(written), unset);
        }
        // Without Spring Boot, a property that is not set stays in the text.
        if (resolved.contains("${")) {
            throw new IllegalArgumentException(describeUnset(written));
        }
        return resolved;
    }

    private String describeUnset(String written) {
        String path =
                PROPERTY.matcher(written)
                        .results()
                        .map(property -> property.group(1))
                        .filter(this::startsWithParameter)
                        .reduce("", (earlier, later) -> later);
        return "the key \"%s\" names a property that is not set: set it, or %s"
                .formatted(written, remedyFor(path));
    }

    private List<Expression> parse() {
        if (template.isBlank()) {
            throw fault("is empty: write one such as stock:#{#item}");
        }
        try {
            Expression whole =
                    new SpelExpressionParser()
                            .parseExpression(template, ParserContext.TEMPLATE_EXPRESSION);
            return whole instanceof CompositeStringExpression composite
                    ? List.of(composite.getExpressions())
                    : List.of(whole);
        } catch (ParseException | IllegalStateException malformed) {
            throw new IllegalArgumentException(
                    describe("is no template such as stock:#{#item}: " + malformed.getMessage()),
                    malformed);
        }
    }

    /**
     * Rejects literal text that looks like a mistyped variable, because all calls would then share
     * one lock.
     */
    private void checkText(String text, boolean isConstant) {
        Matcher stray = STRAY_VARIABLE.matcher(text);
        while (stray.find()) {
            boolean isParameter = startsWithParameter(stray.group(2));
            boolean isMistake =
                    switch (stray.group(1)) {
                        case "#" -> isConstant || isParameter;
                        case "$" -> isParameter;
                        default -> isConstant && isParameter; // Otherwise a cluster's hash tag.
                    };
            if (isMistake) {
                throw plainText(stray.group(2));
            }
        }
        Matcher position = STRAY_POSITION.matcher(text);
        if (isConstant && types.length > 0 && position.find()) {
            throw plainText(position.group());
        }
    }

    private IllegalArgumentException plainText(String stray) {
        return fault("has " + stray + " as plain text: " + remedyFor(stray));
    }

    /** Whether a path such as {@code order.id} begins with the name of a parameter. */
    private boolean startsWithParameter(String path) {
        return variables.containsKey(path.split("\\.", 2)[0]);
    }

    /** Returns the advice for an error message. It suggests only parameters that the method has. */
    private String remedyFor(String path) {
        if (startsWithParameter(path)) {
            return "write #{#" + path + "}";
        }
        if (types.length == 0) {
            return "remove it, since the method has no parameter";
        }
        return names == null
                ? "write #{#p0} for the first parameter, or compile with -parameters"
                : "write #{#" + String.join("} or #{#", names) + "}";
    }

    private void checkExpression(SpelNode root) {
        if (!checkNode(root, false, false)) {
            throw namesNoParameter(root);
        }
        if (root instanceof VariableReference) {
            Class<?> type = types[variables.get(variableOf(root))];
            if (!KeyValues.mayAccept(type)) {
                throw wrongType(root.toStringAST(), type);
            }
        }
    }

    /**
     * Validates a node of an expression, and returns whether it refers to a parameter.
     *
     * @param hasTarget whether the node is applied to a preceding value, as {@code id} is in {@code
     *     #order.id}
     * @param isInElement whether the node is evaluated for each element of a collection
     */
    private boolean checkNode(SpelNode node, boolean hasTarget, boolean isInElement) {
        if (node instanceof VariableReference) {
            boolean isParameter = variables.containsKey(variableOf(node));
            if (!isParameter && !(isInElement && variableOf(node).equals("this"))) {
                throw namesNoParameter(node);
            }
            return isParameter;
        }
        boolean isMember =
                node instanceof PropertyOrFieldReference || node instanceof MethodReference;
        if (node instanceof BeanReference || isMember && !hasTarget && !isInElement) {
            throw namesNoParameter(node);
        }
        if (node instanceof OpPlus) {
            // Concatenation turns null and any object into text before the value can be checked.
            throw fault("uses +: join the parts outside the braces, as in stock:#{#shop}:#{#item}");
        }
        boolean iterates = isInElement || node instanceof Projection || node instanceof Selection;
        boolean usesParameter = false;
        for (int index = 0; index < node.getChildCount(); index++) {
            // A bare name is valid after a dot, and also in #map[name], where it is a key of the
            // map.
            boolean follows =
                    node instanceof CompoundExpression && index > 0 || node instanceof Indexer;
            usesParameter |= checkNode(node.getChild(index), follows, iterates);
        }
        return usesParameter;
    }

    private static String variableOf(SpelNode reference) {
        return reference.toStringAST().substring(1);
    }

    private IllegalArgumentException namesNoParameter(SpelNode node) {
        String remedy;
        if (types.length == 0) {
            remedy = "the method has none, so write the key as plain text";
        } else if (names == null) {
            remedy = "compile with -parameters, or write #p0 for the first one";
        } else {
            remedy = "use #" + String.join(" or #", names);
        }
        return fault("names no parameter with " + node.toStringAST() + ": " + remedy);
    }

    private IllegalArgumentException wrongType(String expression, Class<?> type) {
        return fault(
                "gets a %s from %s: %s"
                        .formatted(type.getTypeName(), expression, KeyValues.REMEDY));
    }

    private IllegalArgumentException fault(String problem) {
        return new IllegalArgumentException(describe(problem));
    }

    private String describe(String problem) {
        return "the key \"" + template + "\" " + problem;
    }
}
