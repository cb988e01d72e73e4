package io.github.redislock;

import io.github.redislock.internal.api.LockMeters;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.runtime.Log;
import io.micrometer.core.instrument.MeterRegistry;

import org.springframework.beans.BeansException;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;

import java.util.ArrayList;
import java.util.List;

/**
 * Adds {@link LockMeters} as a listener to each {@link RedisLocks} bean that Spring creates. This
 * class never requests such a bean itself: the auto-configured bean is lazy, and creating it fails
 * with an unsupported connection factory.
 *
 * <p>The registry is looked up only after all singletons exist. An earlier lookup would create the
 * registry before Spring Boot can apply its meter filters and common tags.
 *
 * <p>The application has not asked for these meters, so a registry that cannot take them, such as a
 * test's mock, only causes a warning.
 */
final class LockMetricsPostProcessor
        implements BeanPostProcessor, BeanFactoryAware, SmartInitializingSingleton {
    /** The {@link RedisLocks} beans that were created before the registry was looked up. */
    private final List<RedisLocks> early = new ArrayList<>();

    private BeanFactory beans;
    private boolean hasSearched;
    private MeterRegistry registry;

    /**
     * Null until the first {@link RedisLocks} bean is measured, so that an application without
     * locks gets no meters.
     */
    private LockMeters meters;

    @Override
    public void setBeanFactory(BeanFactory factory) {
        beans = factory;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof RedisLocks locks) {
            measure(locks);
        }
        return bean;
    }

    @Override
    public void afterSingletonsInstantiated() {
        MeterRegistry found = findRegistry();
        synchronized (this) {
            registry = found;
            hasSearched = true;
            early.forEach(this::measure);
            early.clear();
        }
    }

    private MeterRegistry findRegistry() {
        try {
            return beans.getBeanProvider(MeterRegistry.class).getIfUnique();
        } catch (BeansException failure) {
            warn(failure);
            return null;
        }
    }

    private synchronized void measure(RedisLocks locks) {
        if (!hasSearched) {
            early.add(locks);
        } else if (registry != null) {
            if (meters == null) {
                try {
                    meters = new LockMeters(registry);
                } catch (RuntimeException failure) {
                    warn(failure);
                    return;
                }
            }
            // One RedisLocks object can be registered as several beans. Its events still count
            // once, because adding the same listener again has no effect.
            locks.addListener(meters);
        }
    }

    private static void warn(RuntimeException failure) {
        Log.warn("lock metrics are not published", Errors.describe(failure));
    }
}
