package io.github.redislock.internal.api.annotation;

import io.github.redislock.internal.runtime.Log;

import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.annotation.AnnotationConfigurationException;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

import java.lang.reflect.Method;
import java.util.regex.Pattern;

/**
 * Finds JPA's open-in-view. A request then has one entity manager, which hands a locked method the
 * entities that the request loaded before the lock. Clearing that manager would drop the request's
 * changes, so this is not repaired. An application that reads only under one lock is correct, so
 * only Boot's default is refused, which nobody has chosen. The rest gets a warning.
 */
public final class OpenInView {
    // The classes are matched by name, because their libraries may not be on the class path.
    private static final Pattern OPENERS =
            Pattern.compile(
                    "org\\.springframework\\.orm\\..*\\.Open(EntityManager|Session)InView(Interceptor|Filter)");
    private static final Pattern REGISTRATION =
            Pattern.compile("org\\.springframework\\.boot\\..*\\.FilterRegistrationBean");

    private static final Pattern JOB_ANNOTATIONS =
            Pattern.compile(
                    "Schedule[ds]|(Kafka|Rabbit|Jms|Sqs|Pulsar)(Listener|Handler)s?|DltHandler");

    /** An application may give its own interceptor Boot's name, but has no need for this bean. */
    private static final String BOOTS_BEAN = "openEntityManagerInViewInterceptorConfigurer";

    private OpenInView() {}

    /** Throws if a request may call this annotated method under Boot's default. */
    public static void requireChoice(
            ConfigurableListableBeanFactory beans, Class<?> type, Method method) {
        if (beans.containsBeanDefinition(BOOTS_BEAN)
                && !beans.getBean(
                                ConfigurableApplicationContext.ENVIRONMENT_BEAN_NAME,
                                Environment.class)
                        .containsProperty("spring.jpa.open-in-view")
                && !isJob(type, method)
                && !(Protectable.isAsync(type, method) && Prerequisites.hasAsync(beans))) {
            throw new IllegalStateException(
                    LockedMethod.nameOf(type, method)
                            + ": under Boot's default of open-in-view, it gets the old copy of an"
                            + " entity that its request has already loaded, and loses updates: set"
                            + " spring.jpa.open-in-view=false. If no request loads an entity before"
                            + " the lock that protects it, you can set"
                            + " spring.jpa.open-in-view=true");
        }
    }

    public static void warnIfPresent(ConfigurableListableBeanFactory beans) {
        for (String name : beans.getBeanNamesForType(Object.class, true, false)) {
            Class<?> type = beans.getType(name, false);
            if (matches(OPENERS, type)
                    || matches(REGISTRATION, type) && registersOpener(beans.getSingleton(name))) {
                Log.warnNow(
                        "@WithLock can lose updates under open-in-view",
                        "a locked method gets the old copy of an entity that its request has"
                            + " already loaded. Set spring.jpa.open-in-view=false. If you declared"
                            + " it yourself, remove the bean "
                                + name);
                return;
            }
        }
    }

    /** Returns whether a scheduler or a message listener's container calls the method. */
    private static boolean isJob(Class<?> type, Method method) {
        if (method.getName().equals("onMessage")
                && ClassUtils.getAllInterfacesForClassAsSet(type).stream()
                        .anyMatch(each -> each.getName().endsWith("Listener"))) {
            return true;
        }
        try {
            return MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY).stream()
                    .anyMatch(each ->
                            JOB_ANNOTATIONS.matcher(each.getType().getSimpleName()).matches());
        } catch (AnnotationConfigurationException malformed) {
            // Another annotation has conflicting aliases, which is harmless while nothing reads it.
            return false;
        }
    }

    private static boolean registersOpener(Object registration) {
        // The singleton may be a factory bean, or Spring's placeholder for a null bean.
        if (registration == null || !matches(REGISTRATION, registration.getClass())) {
            return false;
        }
        Method getter = ReflectionUtils.findMethod(registration.getClass(), "getFilter");
        ReflectionUtils.makeAccessible(getter);
        Object filter = ReflectionUtils.invokeMethod(getter, registration);
        return filter != null && matches(OPENERS, filter.getClass());
    }

    private static boolean matches(Pattern names, Class<?> type) {
        return type != null
                && (names.matcher(type.getName()).matches()
                        || matches(names, type.getSuperclass()));
    }
}
