package io.github.redislock;

import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockProvider;

import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;

/**
 * Gives a Spring Boot application that has ShedLock, but no provider, a {@link ShedLockProvider}.
 */
@AutoConfiguration(after = RedisLocksAutoConfiguration.class)
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnClass(ExtensibleLockProvider.class)
@Conditional(HasLocks.class)
public class ShedLockAutoConfiguration {
    @Bean("io.github.redislock.lockProvider")
    @Lazy
    @ConditionalOnMissingBean(LockProvider.class)
    ShedLockProvider lockProvider(RedisLocks locks) {
        return new ShedLockProvider(locks);
    }

    /** ShedLock asks for its provider at the first job, when a wrong set-up would skip that job. */
    @Bean("io.github.redislock.lockProviderCheck")
    @ConditionalOnBean(type = "net.javacrumbs.shedlock.spring.ExtendedLockConfigurationExtractor")
    SmartInitializingSingleton lockProviderCheck(ObjectProvider<ShedLockProvider> providers) {
        return () -> providers.forEach(created -> {});
    }
}
