package io.github.redislock;

import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;

/**
 * Publishes the wait times, hold times and losses of every {@link RedisLocks} bean to the
 * application's Micrometer registry, if it has one. The property {@code
 * redis-lock.metrics.enabled=false} switches this off.
 */
@AutoConfiguration
@ConditionalOnClass(name = "io.micrometer.core.instrument.MeterRegistry")
@ConditionalOnProperty(
        name = "redis-lock.metrics.enabled",
        havingValue = "true",
        matchIfMissing = true)
@SuppressWarnings("PMD.InstantiableUtilityClass") // Spring instantiates it.
public class LockMetricsAutoConfiguration {
    @Bean(name = "io.github.redislock.lockMetrics", autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockMetricsPostProcessor lockMetrics() {
        return new LockMetricsPostProcessor();
    }
}
