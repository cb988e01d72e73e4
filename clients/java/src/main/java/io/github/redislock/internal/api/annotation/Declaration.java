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
import java.util.function.BiPredicate;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;

/**
 * One {@link WithLock} in the source.
 *
 * @param source the method or class on which the annotation is written
 * @param isNested whether it is in another annotation's attribute, as a repeated one is. It then
 *     takes no lock
 * @param keys the annotation's keys, as written or normalized
 */
record Declaration(Object source, boolean isNested, WithLock annotation, List<String> keys) {
    private static final String CONFLICT =
            "it has several or nested lock annotations, and only one can apply: list all keys in"
                    + " one annotation, as in @WithLock({\"a\", \"b\"})";

    private Declaration(Object source, boolean isNested, WithLock annotation) {
        this(source, isNested, annotation, List.of(annotation.value()));
    }

    /** Returns the declarations on a method or a class and on those above it, the nearest first. */
    static List<Declaration> on(AnnotatedElement element) {
        MergedAnnotations all =
                MergedAnnotations.from(
                        element, SearchStrategy.TYPE_HIERARCHY, RepeatableContainers.none());
        try {
            return all.stream().flatMap(Declaration::within).toList();
        } catch (AnnotationConfigurationException malformed) {
            // Another annotation has conflicting aliases, which is harmless while nothing reads it.
            return all.stream(WithLock.class).flatMap(Declaration::within).toList();
        }
    }

    private static Stream<Declaration> within(MergedAnnotation<?> found) {
        if (WithLock.class.equals(found.getType())) {
            WithLock lock = (WithLock) found.synthesize();
            return Stream.of(new Declaration(found.getSource(), false, lock));
        }
        return Arrays.stream(found.getType().getDeclaredMethods())
                .filter(attribute -> isLockType(attribute.getReturnType()))
                .flatMap(attribute -> found.getValue(attribute.getName()).stream())
                .flatMap(value -> value instanceof Object[] all ? Stream.of(all) : Stream.of(value))
                .map(nested -> ((MergedAnnotation<?>) nested).synthesize())
                .flatMap(nested -> MergedAnnotations.from(nested).stream())
                .flatMap(Declaration::within)
                .map(inner -> new Declaration(found.getSource(), true, inner.annotation));
    }

    /** Gives equivalent keys of a method the same spelling, as far as that can be known. */
    Declaration normalized(Method implementation, UnaryOperator<String> properties) {
        Method annotated = (Method) source;
        List<String> normal =
                keys.stream()
                        .map(key ->
                                KeyTemplate.normalize(key, annotated, implementation, properties))
                        .toList();
        return new Declaration(source, isNested, annotation, normal);
    }

    /**
     * Returns the annotation by which a method is locked, which is the nearest. As elsewhere in
     * Spring, a method's own annotation replaces that of the method that it overrides.
     *
     * @param all the method's normalized declarations, the nearest first
     * @throws IllegalArgumentException if any other annotation would not get its lock
     */
    static WithLock effective(String name, List<Declaration> all) {
        Declaration nearest =
                all.stream()
                        .filter(each -> !each.isNested)
                        .findFirst()
                        .filter(first -> first.canStandFor(all))
                        .orElseThrow(() -> new IllegalArgumentException(CONFLICT));
        for (Declaration other : all) {
            if (!nearest.covers(other, String::equals)) {
                Log.warnNow(
                        name + " replaces the lock of " + other.owner().getName(),
                        "to take both, list all keys in the overriding method's annotation");
            }
        }
        return nearest.annotation;
    }

    /** Returns the class or interface in which the annotation is written. */
    Class<?> owner() {
        return source instanceof Method method ? method.getDeclaringClass() : (Class<?>) source;
    }

    private boolean canStandFor(List<Declaration> all) {
        return all.stream()
                .filter(other -> all.stream().noneMatch(each -> each.overrides(other)))
                .allMatch(this::mayCover);
    }

    private boolean overrides(Declaration other) {
        return !owner().equals(other.owner()) && other.owner().isAssignableFrom(owner());
    }

    /**
     * Two types may reach one value in quite different ways. An annotation beside this one, or a
     * nested one, more likely asks for a second lock, so it must match more closely.
     */
    private boolean mayCover(Declaration other) {
        return other.owner().equals(owner()) || other.isNested
                ? covers(other, SimilarKeys::readSameProperties)
                : covers(other, SimilarKeys::useSameParameters);
    }

    /** Returns whether holding this lock gives all the protection that the other one asks for. */
    private boolean covers(Declaration other, BiPredicate<String, String> isSameKey) {
        for (String key : other.keys) {
            if (keys.stream().noneMatch(own -> isSameKey.test(own, key))) {
                return false;
            }
        }
        WithLock wanted = other.annotation;
        boolean isExclusive = !annotation.shared() && annotation.limit() == 1;
        return isExclusive
                || annotation.shared() == wanted.shared()
                        && annotation.limit() == wanted.limit()
                        && annotation.permits() >= wanted.permits();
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
