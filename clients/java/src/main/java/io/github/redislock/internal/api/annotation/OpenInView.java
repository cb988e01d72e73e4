package io.github.redislock.internal.api.annotation;

import io.github.redislock.internal.runtime.Log;

import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ReflectionUtils;

import java.lang.reflect.Method;
import java.util.regex.Pattern;

/**
 * Warns of JPA's open-in-view. A request then has one entity manager, which hands a locked method
 * the entities that the request loaded before the lock. Clearing that manager would drop the
 * request's changes, and an application that reads only under one lock is correct, so this is
 * neither repaired nor refused.
 */
public final class OpenInView {
    // The classes are matched by name, because their libraries may not be on the class path.
    private static final Pattern OPENERS =
            Pattern.compile(
                    "org\\.springframework\\.orm\\..*\\.Open(EntityManager|Session)InView(Interceptor|Filter)");
    private static final Pattern REGISTRATION =
            Pattern.compile("org\\.springframework\\.boot\\..*\\.FilterRegistrationBean");

    private OpenInView() {}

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
