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

/**
 * The pointcut for methods that have {@link WithLock}. It validates the annotations of each class
 * when it first sees that class.
 */
public final class LockedMethods extends StaticMethodMatcherPointcut {
    private final Map<Class<?>, Map<Method, LockedMethod>> byClass = new ConcurrentHashMap<>();
    private final UnaryOperator<String> properties;

    /** Creates the pointcut. {@code properties} resolves the property placeholders in a string. */
    public LockedMethods(UnaryOperator<String> properties) {
        this.properties = properties;
        setClassFilter(type -> !of(type).isEmpty());
    }

    @Override
    public boolean matches(Method method, Class<?> type) {
        return find(method, type) != null;
    }

    /** Returns the settings of the method's annotation, or null if it has none. */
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
            // Skip other methods early: implementation() reads generic signatures, and fails if one
            // names a class that is not on the class path.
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

    /**
     * Returns whether the class is a JDK proxy or a lambda. These have annotations and parameter
     * names only in their interfaces.
     */
    private static boolean isGenerated(Class<?> type) {
        return Proxy.isProxyClass(type) || type.isHidden();
    }
}
