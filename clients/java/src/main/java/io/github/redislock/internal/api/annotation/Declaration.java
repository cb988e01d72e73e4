package io.github.redislock.internal.api.annotation;

import io.github.redislock.WithLock;
import io.github.redislock.internal.runtime.Log;

import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationConfigurationException;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.core.annotation.RepeatableContainers;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.function.UnaryOperator;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * One {@link WithLock} in the source, directly or through a composed annotation.
 *
 * @param owner the class or interface in which the annotation is written
 * @param annotation null if it is nested in another annotation's attribute, as a repeated one is
 */
record Declaration(Class<?> owner, WithLock annotation) {
    private static final Pattern EXPRESSION = Pattern.compile("#\\{.*?}");
    private static final Pattern PARAMETER = Pattern.compile("#p\\d+");

    /** Returns the declarations on a method or a class and on those above it, the nearest first. */
    static List<Declaration> on(AnnotatedElement element) {
        MergedAnnotations all =
                MergedAnnotations.from(
                        element, SearchStrategy.TYPE_HIERARCHY, RepeatableContainers.none());
        try {
            return all.stream()
                    .filter(each -> WithLock.class.equals(each.getType()) || hasNestedLock(each))
                    .map(Declaration::of)
                    .toList();
        } catch (AnnotationConfigurationException malformed) {
            // Another annotation has conflicting aliases, which is harmless while nothing reads it.
            return all.stream(WithLock.class).map(Declaration::of).toList();
        }
    }

    private static Declaration of(MergedAnnotation<?> annotation) {
        boolean isLock = WithLock.class.equals(annotation.getType());
        return new Declaration(
                ownerOf(annotation), isLock ? (WithLock) annotation.synthesize() : null);
    }

    /**
     * Returns the annotation by which a method is locked, which is the nearest. As elsewhere in
     * Spring, a method's own annotation replaces that of the method that it overrides.
     *
     * @param normalize gives equivalent keys the same spelling, as far as that can be known
     * @throws IllegalArgumentException if any other annotation would not get its lock
     */
    static WithLock effective(String name, List<Declaration> all, UnaryOperator<String> normalize) {
        UnaryOperator<String> outline = key -> outline(normalize.apply(key));
        Declaration nearest = all.get(0);
        for (Declaration other : all) {
            if (nearest.covers(other, normalize)) {
                continue;
            }
            // Two interfaces may reach one value by different expressions, such as #order.id and
            // #order.getId(). Only a call could tell.
            boolean mayBeCovered =
                    !nearest.owner.equals(other.owner) && nearest.covers(other, outline);
            if (!mayBeCovered && all.stream().noneMatch(each -> each.overrides(other))) {
                throw new IllegalArgumentException(
                        "it has several or nested lock annotations, and only one can apply: list"
                                + " all keys in one annotation, as in @WithLock({\"a\", \"b\"})");
            }
            Log.warnNow(
                    name + " replaces the lock of " + other.owner.getName(),
                    "to take both, list all keys in the overriding method's annotation");
        }
        return nearest.annotation;
    }

    private boolean overrides(Declaration other) {
        return !owner.equals(other.owner) && other.owner.isAssignableFrom(owner);
    }

    /** Reduces each expression of a normalized key to the parameters that it uses. */
    private static String outline(String key) {
        return EXPRESSION
                .matcher(key)
                .replaceAll(
                        expression ->
                                PARAMETER
                                        .matcher(expression.group())
                                        .results()
                                        .map(MatchResult::group)
                                        .collect(Collectors.joining("", "#{", "}")));
    }

    /** Returns whether holding this lock gives all the protection that the other one asks for. */
    private boolean covers(Declaration other, UnaryOperator<String> spelling) {
        WithLock wanted = other.annotation;
        if (annotation == null
                || wanted == null
                || !keys(spelling).containsAll(other.keys(spelling))) {
            return false;
        }
        boolean isExclusive = !annotation.shared() && annotation.limit() == 1;
        return isExclusive
                || annotation.shared() == wanted.shared()
                        && annotation.limit() == wanted.limit()
                        && annotation.permits() >= wanted.permits();
    }

    private List<String> keys(UnaryOperator<String> spelling) {
        return Arrays.stream(annotation.value()).map(spelling).toList();
    }

    private static Class<?> ownerOf(MergedAnnotation<?> annotation) {
        return annotation.getSource() instanceof Method method
                ? method.getDeclaringClass()
                : (Class<?>) annotation.getSource();
    }

    private static boolean hasNestedLock(MergedAnnotation<?> annotation) {
        return Arrays.stream(annotation.getType().getDeclaredMethods())
                .filter(attribute -> isLockType(attribute.getReturnType()))
                .map(attribute -> annotation.getValue(attribute.getName()).orElse(null))
                .anyMatch(
                        value ->
                                value instanceof Object[] array ? array.length > 0 : value != null);
    }

    private static boolean isLockType(Class<?> type) {
        if (type.isArray()) {
            return isLockType(type.getComponentType());
        }
        return type.isAnnotation()
                && (WithLock.class.equals(type)
                        || AnnotatedElementUtils.isAnnotated(type, WithLock.class));
    }
}
