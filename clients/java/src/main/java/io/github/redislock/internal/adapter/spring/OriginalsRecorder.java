package io.github.redislock.internal.adapter.spring;

import org.springframework.beans.PropertyValues;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.config.DestructionAwareBeanPostProcessor;
import org.springframework.beans.factory.config.InstantiationAwareBeanPostProcessor;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.beans.factory.support.MergedBeanDefinitionPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.data.redis.connection.RedisConnectionFactory;

import java.lang.ref.WeakReference;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Records the instances that {@link ContextEnd} may have to destroy, and cannot look up in Spring.
 *
 * <p>Judges a {@code FactoryBean} by its product. Its type argument may be missing, or name an
 * absent class.
 */
final class OriginalsRecorder
        implements MergedBeanDefinitionPostProcessor,
                InstantiationAwareBeanPostProcessor,
                DestructionAwareBeanPostProcessor {
    /**
     * Spring destroys the instance that it created, even if a post-processor has replaced it.
     * Spring's callback keeps that instance alive for as long as it needs destroying.
     */
    private final Map<String, WeakReference<Object>> originals = new ConcurrentHashMap<>();

    /** The {@code ClientResources} that are inner beans, which Spring does not list. */
    private final Map<String, RootBeanDefinition> innerResources = new ConcurrentHashMap<>();

    /** The inner beans that may turn out to be resources. */
    private final Map<String, RootBeanDefinition> candidates = new ConcurrentHashMap<>();

    private final DefaultListableBeanFactory beans;

    /** Null without Lettuce. */
    private final Class<?> resourcesType;

    OriginalsRecorder(DefaultListableBeanFactory beans, Class<?> resourcesType) {
        this.beans = beans;
        this.resourcesType = resourcesType;
    }

    Optional<Object> original(String name) {
        return Optional.ofNullable(originals.get(name)).map(WeakReference::get);
    }

    /**
     * A {@code FactoryBean}'s product is never passed here if the bean is synthetic, or an earlier
     * post-processor returns null. Then its declared type decides. If that leaves the product open,
     * the bean counts as resources if it is among the locks' {@code dependencies}.
     */
    Map<String, RootBeanDefinition> findInnerResources(Set<String> dependencies) {
        Map<String, RootBeanDefinition> found = new HashMap<>(innerResources);
        candidates.forEach(
                (name, definition) -> {
                    if (original(name).orElse(null) instanceof FactoryBean<?> factory) {
                        Class<?> type = declaredType(factory);
                        boolean isOpen = resourcesType != null && type == Object.class;
                        if (isResources(type) || isOpen && dependencies.contains(name)) {
                            found.put(name, definition);
                        }
                    }
                });
        return found;
    }

    @Override
    public void postProcessMergedBeanDefinition(
            RootBeanDefinition definition, Class<?> type, String name) {
        if (mayGiveResources(type) && definition.isSingleton() && !beans.containsLocalBean(name)) {
            candidates.put(name, definition);
            // A destroyed bean may have had this name.
            originals.remove(name);
        }
    }

    @Override
    public void resetBeanDefinition(String name) {
        originals.remove(name);
        forgetDestroyed(candidates);
        forgetDestroyed(innerResources);
    }

    /** The outer bean is a dependent of an inner bean until Spring destroys both. */
    private void forgetDestroyed(Map<String, RootBeanDefinition> innerBeans) {
        for (String name : innerBeans.keySet()) {
            if (beans.getDependentBeans(name).length == 0) {
                innerBeans.remove(name);
                if (!beans.containsLocalBean(name)) {
                    originals.remove(name);
                }
            }
        }
    }

    /** Unlike the initialization callbacks, this one also runs for a synthetic bean. */
    @Override
    public PropertyValues postProcessProperties(PropertyValues values, Object bean, String name) {
        if (name != null && candidates.containsKey(name)) {
            postProcessBeforeInitialization(bean, name);
        }
        return values;
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if ((mayGiveResources(bean.getClass()) || bean instanceof RedisConnectionFactory)
                && name != null) {
            if (beans.isSingletonCurrentlyInCreation(name)) {
                originals.put(name, new WeakReference<>(bean));
            } else if (candidates.containsKey(name)) {
                // The bean may have been replaced since postProcessProperties().
                originals.putIfAbsent(name, new WeakReference<>(bean));
            }
        }
        return judge(bean, name);
    }

    /** Spring passes a {@code FactoryBean}'s product only here, under that bean's name. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        return judge(bean, name);
    }

    /** From Spring 6.2 on, only this callback is passed a synthetic bean that is a record. */
    @Override
    public boolean requiresDestruction(Object bean) {
        if (bean instanceof Record) {
            candidates.forEach(
                    (name, definition) -> {
                        if (bean.getClass().equals(definition.getTargetType())) {
                            postProcessBeforeInitialization(bean, name);
                        }
                    });
        }
        return false;
    }

    @Override
    public void postProcessBeforeDestruction(Object bean, String name) {
        // No bean requires this callback.
    }

    private Object judge(Object bean, String name) {
        if (name != null && !(bean instanceof FactoryBean)) {
            RootBeanDefinition inner = candidates.remove(name);
            if (inner != null && isResources(bean.getClass())) {
                innerResources.put(name, inner);
            } else if (inner != null && !beans.containsLocalBean(name)) {
                originals.remove(name);
            }
        }
        return bean;
    }

    @SuppressWarnings("PMD.AvoidCatchingThrowable") // Another bean must not cost a job its lock.
    private static Class<?> declaredType(FactoryBean<?> factory) {
        try {
            Class<?> type = factory.getObjectType();
            return type == null ? Object.class : type;
        } catch (Throwable unknownType) {
            // Spring also treats any failure of getObjectType() as an unknown type.
            return Object.class;
        }
    }

    private boolean mayGiveResources(Class<?> type) {
        return isResources(type) || FactoryBean.class.isAssignableFrom(type);
    }

    private boolean isResources(Class<?> type) {
        return resourcesType != null && resourcesType.isAssignableFrom(type);
    }
}
