package io.github.redislock.internal.api.annotation;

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
import java.util.Collection;
import java.util.Map;
import java.util.stream.Stream;

/** Rejects an annotated bean whose methods Spring would call without the proxy that locks. */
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
        // A second auto-proxy creator may treat an aspect as an ordinary bean.
        if (isInfrastructure(beans, type) && !mayLock(beans.getSingleton(name))) {
            refuse(
                    locked.values(),
                    "Spring gives an aspect, an advice or an advisor no proxy: move the method to"
                            + " another bean");
        }
        if (beans.containsBeanDefinition(name)) {
            requireNoLifecycleMethod(beans.getMergedBeanDefinition(name), locked);
        } else if (beans.containsSingleton(name) && !beans.isFactoryBean(name)) {
            requireAround(
                    beans.getSingleton(name),
                    methods,
                    "registerSingleton gives the bean "
                            + name
                            + " no proxy: use registerBean or a @Bean method");
        }
    }

    /** Throws with this fault if the object has an annotated method, but no proxy that locks. */
    static void requireAround(Object bean, LockedMethods methods, String fault) {
        if (!mayLock(bean)) {
            // The annotations of a repository are on its proxy's interface, and not on the target.
            for (Class<?> type :
                    Arrays.asList(AopProxyUtils.ultimateTargetClass(bean), bean.getClass())) {
                if (!methods.of(type).isEmpty() && !isMock(bean)) {
                    refuse(methods.of(type).values(), fault);
                }
            }
        }
    }

    private static void requireNoLifecycleMethod(
            BeanDefinition definition, Map<Method, LockedMethod> locked) {
        Collection<String> names =
                Arrays.asList(definition.getInitMethodName(), definition.getDestroyMethodName());
        locked.forEach(
                (method, settings) -> {
                    if (method.getParameterCount() == 0 && names.contains(method.getName())) {
                        throw new IllegalStateException(
                                settings.name() + ": " + Protectable.LIFECYCLE_FAULT);
                    }
                });
    }

    private static boolean isInfrastructure(ConfigurableListableBeanFactory beans, Class<?> type) {
        // A scoped proxy is an AopInfrastructureBean too, but its target gets a proxy that locks.
        if (Advised.class.isAssignableFrom(type)) {
            return false;
        }
        return Stream.of(Advice.class, Advisor.class, Pointcut.class, AopInfrastructureBean.class)
                        .anyMatch(each -> each.isAssignableFrom(type))
                || MergedAnnotations.from(type, SearchStrategy.TYPE_HIERARCHY)
                                .isPresent("org.aspectj.lang.annotation.Aspect")
                        && beans.getBeanNamesForType(
                                                AnnotationAwareAspectJAutoProxyCreator.class,
                                                false,
                                                false)
                                        .length
                                > 0;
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

    private static void refuse(Collection<LockedMethod> methods, String fault) {
        throw new IllegalStateException(methods.iterator().next().name() + ": " + fault);
    }
}
