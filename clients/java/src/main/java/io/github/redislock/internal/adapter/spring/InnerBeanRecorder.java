package io.github.redislock.internal.adapter.spring;

import org.springframework.beans.PropertyValues;
import org.springframework.beans.factory.DisposableBean;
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
 * Records the inner beans that {@link ContextEnd} may have to postpone, which Spring does not list.
 *
 * <p>Judges a {@code FactoryBean} by its product. Its type argument may be missing, or name an
 * absent class.
 */
final class InnerBeanRecorder
        implements MergedBeanDefinitionPostProcessor,
                InstantiationAwareBeanPostProcessor,
                DestructionAwareBeanPostProcessor {
    /**
     * Spring destroys the instance that it created, even if a post-processor has replaced it.
     * Spring's callback keeps that instance alive for as long as it needs destroying.
     */
    private final Map<String, WeakReference<Object>> originals = new ConcurrentHashMap<>();

    /** The resources and connection factories that are inner beans. */
    private final Set<String> innerBeans = ConcurrentHashMap.newKeySet();

    /** The inner beans that may turn out to be one of those. */
    private final Map<String, RootBeanDefinition> candidates = new ConcurrentHashMap<>();

    private final DefaultListableBeanFactory beans;

    /** Null without Lettuce. */
    private final Class<?> resourcesType;

    InnerBeanRecorder(DefaultListableBeanFactory beans, Class<?> resourcesType) {
        this.beans = beans;
        this.resourcesType = resourcesType;
    }

    private Optional<Object> original(String name) {
        return Optional.ofNullable(originals.get(name)).map(WeakReference::get);
    }

    /**
     * A {@code FactoryBean}'s product is never passed here if the bean is synthetic, or an earlier
     * post-processor returns null. Then its declared type decides. If that leaves the product open,
     * the bean counts as resources if it is among the locks' {@code dependencies}.
     */
    Map<String, Object> findInnerBeans(Set<String> dependencies) {
        Map<String, Object> found = new HashMap<>();
        innerBeans.forEach(name -> original(name).ifPresent(bean -> found.put(name, bean)));
        for (String name : candidates.keySet()) {
            if (original(name).orElse(null) instanceof FactoryBean<?> factory) {
                Class<?> type = declaredType(factory);
                boolean isOpen = resourcesType != null && type == Object.class;
                if (isResources(type) || isOpen && dependencies.contains(name)) {
                    found.put(name, factory);
                }
            }
        }
        return found;
    }

    @Override
    public void postProcessMergedBeanDefinition(
            RootBeanDefinition definition, Class<?> type, String name) {
        if (isRecorded(type) && definition.isSingleton() && !beans.containsLocalBean(name)) {
            addCandidate(name, definition);
        }
    }

    private synchronized void addCandidate(String name, RootBeanDefinition definition) {
        candidates.put(name, definition);
        // A destroyed bean may have had this name.
        originals.remove(name);
    }

    @Override
    public void resetBeanDefinition(String name) {
        forgetDestroyed(candidates.keySet());
        forgetDestroyed(innerBeans);
    }

    /**
     * The outer bean is a dependent of an inner bean until Spring destroys both. The monitor keeps
     * another thread from reusing a name between the check and the removal.
     */
    private synchronized void forgetDestroyed(Set<String> names) {
        for (String name : names) {
            if (beans.getDependentBeans(name).length == 0) {
                names.remove(name);
                originals.remove(name);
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
        if (name != null && candidates.containsKey(name) && isRecorded(bean.getClass())) {
            // The bean may have been replaced since postProcessProperties().
            originals.putIfAbsent(name, new WeakReference<>(bean));
        }
        return judge(bean, name);
    }

    /** Spring passes a {@code FactoryBean}'s product only here, under that bean's name. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        return judge(bean, name);
    }

    /** Only this callback is passed a synthetic bean that is a record. */
    @Override
    public boolean requiresDestruction(Object bean) {
        if (bean instanceof Record) {
            candidates.forEach((name, definition) -> {
                if (bean.getClass().equals(definition.getTargetType())) {
                    postProcessBeforeInitialization(bean, name);
                }
            });
        }
        // A bean without a destroy method must not gain a turn, which would move its dependents.
        return bean instanceof DisposableBean && isRecorded(bean.getClass());
    }

    /** Another inner bean may get this name. */
    @Override
    public void postProcessBeforeDestruction(Object bean, String name) {
        originals.computeIfPresent(name, (same, known) -> known.refersTo(bean) ? null : known);
    }

    private Object judge(Object bean, String name) {
        if (name != null && !(bean instanceof FactoryBean) && candidates.remove(name) != null) {
            boolean isFactory = original(name).orElse(null) instanceof RedisConnectionFactory;
            if (isFactory || isResources(bean.getClass())) {
                innerBeans.add(name);
            } else {
                originals.remove(name);
            }
        }
        return bean;
    }

    @SuppressWarnings("PMD.AvoidCatchingGenericException") // No bean may cost a job its lock.
    private static Class<?> declaredType(FactoryBean<?> factory) {
        try {
            Class<?> type = factory.getObjectType();
            return type == null ? Object.class : type;
        } catch (Throwable unknownType) {
            // Spring also treats any failure of getObjectType() as an unknown type.
            return Object.class;
        }
    }

    private boolean isRecorded(Class<?> type) {
        return isResources(type)
                || FactoryBean.class.isAssignableFrom(type)
                || RedisConnectionFactory.class.isAssignableFrom(type);
    }

    private boolean isResources(Class<?> type) {
        return resourcesType != null && resourcesType.isAssignableFrom(type);
    }
}
