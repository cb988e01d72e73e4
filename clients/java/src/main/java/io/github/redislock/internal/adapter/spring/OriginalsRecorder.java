package io.github.redislock.internal.adapter.spring;

import org.springframework.beans.PropertyValues;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.config.InstantiationAwareBeanPostProcessor;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.beans.factory.support.MergedBeanDefinitionPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.data.redis.connection.RedisConnectionFactory;

import java.lang.ref.WeakReference;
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
        implements MergedBeanDefinitionPostProcessor, InstantiationAwareBeanPostProcessor {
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
     * Includes each {@code FactoryBean} of resources whose product was never passed here, because
     * the bean is synthetic or an earlier post-processor returned null.
     */
    Set<String> findInnerResources() {
        candidates.forEach(
                (name, definition) -> {
                    if (original(name).filter(this::declaresResources).isPresent()) {
                        innerResources.put(name, definition);
                    }
                });
        return innerResources.keySet();
    }

    Optional<RootBeanDefinition> innerDefinition(String name) {
        return Optional.ofNullable(innerResources.get(name));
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

    private Object judge(Object bean, String name) {
        if (name != null && !(bean instanceof FactoryBean)) {
            RootBeanDefinition inner = candidates.remove(name);
            if (inner != null && isResources(bean.getClass())) {
                innerResources.put(name, inner);
            }
        }
        return bean;
    }

    @SuppressWarnings("PMD.AvoidCatchingThrowable") // Another bean must not cost a job its lock.
    private boolean declaresResources(Object bean) {
        try {
            return bean instanceof FactoryBean<?> factory && isResources(factory.getObjectType());
        } catch (Throwable unknownType) {
            // Spring also treats any failure of getObjectType() as an unknown type.
            return false;
        }
    }

    private boolean mayGiveResources(Class<?> type) {
        return isResources(type) || FactoryBean.class.isAssignableFrom(type);
    }

    private boolean isResources(Class<?> type) {
        return type != null && resourcesType != null && resourcesType.isAssignableFrom(type);
    }
}
