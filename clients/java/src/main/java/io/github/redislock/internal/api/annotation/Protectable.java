package io.github.redislock.internal.api.annotation;

import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/**
 * Rejects a {@code @WithLock} method if a Spring proxy cannot intercept it, or if its work would
 * continue after the lock has been released.
 */
final class Protectable {
    /** The reactive types, listed by name because their libraries may not be on the class path. */
    private static final Set<String> PUBLISHERS =
            Set.of(
                    "org.reactivestreams.Publisher",
                    "java.util.concurrent.Flow$Publisher",
                    "kotlinx.coroutines.flow.Flow",
                    "kotlinx.coroutines.Job");

    /**
     * The return types with which a Spring MVC controller continues its work after the method has
     * returned.
     */
    private static final Set<String> DEFERRED_RESULTS =
            Set.of(
                    "java.util.concurrent.Callable",
                    "org.springframework.web.context.request.async.DeferredResult",
                    "org.springframework.web.context.request.async.WebAsyncTask",
                    "org.springframework.web.servlet.mvc.method.annotation.ResponseBodyEmitter",
                    "org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody");

    private Protectable() {}

    static void require(Class<?> type, Method method) {
        requireOverridable(type, method);
        refuseIf(
                Arrays.stream(method.getParameterTypes())
                        .anyMatch(each -> each.getName().equals("kotlin.coroutines.Continuation")),
                "a suspend function leaves the thread that holds the lock: lock inside it, with"
                        + " the helper for coroutines in the package's REFERENCE.md");
        Class<?> result = method.getReturnType();
        String late = "its " + result.getSimpleName() + " works on after the release: ";
        if (isFuture(result)) {
            refuseIf(
                    !isAsync(type, method),
                    late + "add @Async and do the work in the method, or use acquireAsync");
        } else {
            refuseIf(
                    isOneOf(PUBLISHERS, result)
                            || ReactiveAdapterRegistry.getSharedInstance().getAdapter(result)
                                    != null,
                    late + "use ReactorLocks");
            refuseIf(
                    isOneOf(DEFERRED_RESULTS, result),
                    late + "annotate a method of another bean that does the work");
        }
    }

    static boolean isFuture(Class<?> type) {
        return Future.class.isAssignableFrom(type) || CompletionStage.class.isAssignableFrom(type);
    }

    static boolean isAsync(Class<?> type, Method method) {
        return AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(type, Async.class);
    }

    private static void requireOverridable(Class<?> type, Method method) {
        int modifiers = method.getModifiers();
        refuseIf(
                Modifier.isPrivate(modifiers) || Modifier.isStatic(modifiers),
                "Spring cannot intercept a private or static method: make it a public instance"
                        + " method, and call it from another bean");
        refuseIf(
                Modifier.isFinal(modifiers) || Modifier.isFinal(type.getModifiers()),
                "Spring cannot intercept a final method or class: remove final, or in Kotlin make"
                        + " both open");
        refuseIf(
                !Modifier.isPublic(modifiers)
                        && !Modifier.isProtected(modifiers)
                        && !method.getDeclaringClass()
                                .getPackageName()
                                .equals(type.getPackageName()),
                "Spring cannot intercept a package-private method of another package: make it"
                        + " public");
    }

    private static boolean isOneOf(Set<String> names, Class<?> type) {
        return type != null
                && (names.contains(type.getName())
                        || isOneOf(names, type.getSuperclass())
                        || Arrays.stream(type.getInterfaces())
                                .anyMatch(each -> isOneOf(names, each)));
    }

    private static void refuseIf(boolean isWrong, String fault) {
        if (isWrong) {
            throw new IllegalArgumentException(fault);
        }
    }
}
