package io.github.redislock;

import io.github.redislock.internal.api.LockMeters;
import io.micrometer.core.instrument.MeterRegistry;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;

import java.util.ArrayList;
import java.util.List;

/**
 * Adds {@link LockMeters} as a listener to each {@link RedisLocks} bean that Spring creates. It
 * never asks for such a bean, because the lazy one fails with some connection factories.
 *
 * <p>It looks for the registry only after the singletons exist. A registry that is created together
 * with the post-processors would miss Spring Boot's filters and common tags.
 */
final class LockMetricsPostProcessor
        implements BeanPostProcessor, BeanFactoryAware, SmartInitializingSingleton {
    /** The beans that were created before the search for the registry. */
    private final List<RedisLocks> early = new ArrayList<>();

    private BeanFactory beans;
    private boolean hasSearched;
    private MeterRegistry registry;

    /** Created for the first bean, so that an application without locks gets no meters. */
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
        MeterRegistry found = beans.getBeanProvider(MeterRegistry.class).getIfUnique();
        synchronized (this) {
            registry = found;
            hasSearched = true;
            early.forEach(this::measure);
            early.clear();
        }
    }

    private synchronized void measure(RedisLocks locks) {
        if (!hasSearched) {
            early.add(locks);
        } else if (registry != null) {
            if (meters == null) {
                meters = new LockMeters(registry);
            }
            // One object can be several beans. Adding the same listener again has no effect.
            locks.addListener(meters);
        }
    }
}
