package io.github.redislock.internal.api.annotation;

import io.github.redislock.WithLock;

import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;

/** Finds the methods that have {@link WithLock}, and checks each class when it first sees it. */
public final class LockedMethods extends StaticMethodMatcherPointcut {
    private final Map<Class<?>, Map<Method, LockedMethod>> byClass = new ConcurrentHashMap<>();
    private final UnaryOperator<String> properties;

    /** The function replaces the placeholders of properties in a text. */
    public LockedMethods(UnaryOperator<String> properties) {
        this.properties = properties;
        setClassFilter(type -> !of(type).isEmpty());
    }

    @Override
    public boolean matches(Method method, Class<?> type) {
        return find(method, type) != null;
    }

    /** Returns null for a method without the annotation. */
    public LockedMethod find(Method method, Class<?> type) {
        return of(type).get(implementation(method, type));
    }

    /**
     * Returns the annotated methods of a bean's class.
     *
     * @throws IllegalStateException if one of them cannot be protected
     */
    public Map<Method, LockedMethod> of(Class<?> type) {
        return byClass.computeIfAbsent(ClassUtils.getUserClass(type), this::scan);
    }

    private Map<Method, LockedMethod> scan(Class<?> type) {
        Map<Method, LockedMethod> found = new HashMap<>();
        for (Method declared : methodsOf(type)) {
            // Finding the implementation reads generic signatures, which may name absent classes.
            if (!AnnotatedElementUtils.hasAnnotation(declared, WithLock.class)) {
                continue;
            }
            Method method = implementation(declared, type);
            WithLock annotation =
                    AnnotatedElementUtils.findMergedAnnotation(method, WithLock.class);
            if (annotation != null && !found.containsKey(method)) {
                Class<?> owner = isGenerated(type) ? method.getDeclaringClass() : type;
                found.put(method, new LockedMethod(owner, method, annotation, properties));
            }
        }
        return Map.copyOf(found);
    }

    private static List<Method> methodsOf(Class<?> type) {
        if (!AnnotationUtils.isCandidateClass(type, WithLock.class)) {
            return List.of();
        }
        try {
            return isGenerated(type)
                    ? Arrays.stream(type.getInterfaces())
                            .flatMap(each -> Arrays.stream(each.getMethods()))
                            .toList()
                    : List.of(
                            ReflectionUtils.getUniqueDeclaredMethods(
                                    type, ReflectionUtils.USER_DECLARED_METHODS));
        } catch (IllegalStateException | LinkageError missingClass) {
            // A signature names a class that is absent. Spring cannot proxy such a bean, and an
            // application that has one must still start.
            return List.of();
        }
    }

    private static Method implementation(Method method, Class<?> type) {
        return isGenerated(type) ? method : AopUtils.getMostSpecificMethod(method, type);
    }

    /** A JDK proxy or a lambda has annotations and parameter names only in its interfaces. */
    private static boolean isGenerated(Class<?> type) {
        return Proxy.isProxyClass(type) || type.isHidden();
    }
}
