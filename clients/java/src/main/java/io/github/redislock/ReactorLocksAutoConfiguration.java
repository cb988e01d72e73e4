package io.github.redislock;

import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;

/**
 * Provides a {@link ReactorLocks} bean if the Spring Boot application has Reactor and a {@link
 * RedisLocks} bean.
 */
@AutoConfiguration(after = RedisLocksAutoConfiguration.class)
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnClass(name = "reactor.core.publisher.Mono")
@Conditional(HasLocks.class)
public class ReactorLocksAutoConfiguration {
    @Bean("io.github.redislock.reactorLocks")
    @Lazy
    @ConditionalOnMissingBean
    ReactorLocks reactorLocks(RedisLocks locks) {
        return new ReactorLocks(locks);
    }
}
