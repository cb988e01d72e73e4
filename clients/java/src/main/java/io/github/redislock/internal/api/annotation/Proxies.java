package io.github.redislock.internal.api.annotation;

import io.github.redislock.internal.runtime.Log;

import org.aopalliance.aop.Advice;
import org.springframework.aop.Advisor;
import org.springframework.aop.Pointcut;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.aspectj.annotation.AnnotationAwareAspectJAutoProxyCreator;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopInfrastructureBean;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.util.ClassUtils;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Finds annotated methods that Spring would call without the proxy that locks. A bean that never
 * locks is rejected. One that may be correct causes a warning.
 */
public final class Proxies {
    private Proxies() {}

    /** Checks a bean without creating it. {@link EarlyBeans} covers the order of creation. */
    public static void require(
            ConfigurableListableBeanFactory beans,
            String name,
            Class<?> type,
            LockedMethods methods) {
        Map<Method, LockedMethod> locked = methods.of(type);
        if (locked.isEmpty()) {
            return;
        }
        if (isInfrastructure(beans, type) && !mayLock(beans.getSingleton(name))) {
            reportInfrastructure(beans, name, type, locked.values().iterator().next());
        }
        Class<?> own = ClassUtils.getUserClass(type);
        if (beans.isFactoryBean(name)) {
            // Spring calls no init or destroy method of a factory bean's product.
            SelfCalls.refuse(own);
        } else if (beans.containsBeanDefinition(name)) {
            BeanDefinition definition = beans.getMergedBeanDefinition(name);
            refuseBypasses(definition, own);
            LifecycleMethods.warnIfInferred(definition, own);
        } else if (beans.containsSingleton(name)) {
            findUnlocked(beans.getSingleton(name), methods)
                    .ifPresent(method -> reportRegistered(name, type, method));
        }
    }

    /** Throws if Spring or the bean itself would call an annotated method past the proxy. */
    static void refuseBypasses(BeanDefinition definition, Class<?> type) {
        if (LockedMethods.isAnnotated(type)) {
            LifecycleMethods.refuse(definition, type);
            SelfCalls.refuse(type);
        }
    }

    private static void reportRegistered(String name, Class<?> type, LockedMethod unlocked) {
        String fault =
                "registerSingleton gives the bean "
                        + name
                        + " no proxy that locks: use registerBean or a @Bean method";
        if (Arrays.stream(type.getDeclaredMethods())
                .flatMap(method -> Declaration.on(method).stream())
                .anyMatch(declaration -> declaration.owner().equals(type))) {
            throw new IllegalStateException(unlocked.name() + ": " + fault);
        }
        // A class that only inherits its annotations may be a test's fake, or may delegate to a
        // bean that locks.
        Log.warnNow(unlocked.name(), fault);
    }

    /** Returns an annotated method of the object, unless the object has a proxy that locks. */
    static Optional<LockedMethod> findUnlocked(Object bean, LockedMethods methods) {
        if (mayLock(bean)) {
            return Optional.empty();
        }
        // The annotations of a repository are on its proxy's interface, and not on the target.
        return Stream.of(AopProxyUtils.ultimateTargetClass(bean), bean.getClass())
                .flatMap(type -> methods.of(type).values().stream())
                .findFirst()
                .filter(method -> !isMock(bean));
    }

    private static boolean isInfrastructure(ConfigurableListableBeanFactory beans, Class<?> type) {
        // A scoped proxy is an AopInfrastructureBean too, but its target gets a proxy that locks.
        if (Advised.class.isAssignableFrom(type)) {
            return false;
        }
        return isSkippedByAllCreators(type)
                || MergedAnnotations.from(type, SearchStrategy.TYPE_HIERARCHY)
                                .isPresent("org.aspectj.lang.annotation.Aspect")
                        && Prerequisites.creatorsThatLock(beans).anyMatch(Proxies::skipsAspects);
    }

    /**
     * A second auto-proxy creator may give an aspect its proxy, so an aspect that has yet to be
     * created causes only a warning.
     */
    private static void reportInfrastructure(
            ConfigurableListableBeanFactory beans,
            String name,
            Class<?> type,
            LockedMethod method) {
        String fault =
                "Spring gives an aspect, an advice or an advisor no proxy: move the method to"
                        + " another bean";
        if (isSkippedByAllCreators(type)
                || beans.containsSingleton(name) && !beans.isFactoryBean(name)
                || Prerequisites.creatorsThatLock(beans).allMatch(Proxies::skipsAspects)) {
            throw new IllegalStateException(method.name() + ": " + fault);
        }
        Log.warnNow(method.name(), fault + ", unless your second auto-proxy creator proxies it");
    }

    private static boolean isSkippedByAllCreators(Class<?> type) {
        return Stream.of(Advice.class, Advisor.class, Pointcut.class, AopInfrastructureBean.class)
                .anyMatch(each -> each.isAssignableFrom(type));
    }

    private static boolean skipsAspects(Object creator) {
        return creator instanceof AnnotationAwareAspectJAutoProxyCreator;
    }

    /**
     * A proxy that looks up its target for each call, as a scoped one does, gets the benefit of the
     * doubt.
     */
    private static boolean mayLock(Object bean) {
        return bean instanceof Advised proxy
                && (!proxy.getTargetSource().isStatic()
                        || Arrays.stream(proxy.getAdvisors()).anyMatch(Proxies::locks)
                        || mayLock(AopProxyUtils.getSingletonTarget(proxy)));
    }

    private static boolean locks(Advisor advisor) {
        return advisor instanceof PointcutAdvisor own && own.getPointcut() instanceof LockedMethods;
    }

    /** Asks Mockito, because an inline mock has the class of the real object. */
    private static boolean isMock(Object bean) {
        try {
            Class<?> mockito = ClassUtils.forName("org.mockito.Mockito", null);
            Method describe = mockito.getMethod("mockingDetails", Object.class);
            return (Boolean)
                    describe.getReturnType()
                            .getMethod("isMock")
                            .invoke(describe.invoke(null, bean));
        } catch (ReflectiveOperationException absent) {
            return false;
        }
    }
}
