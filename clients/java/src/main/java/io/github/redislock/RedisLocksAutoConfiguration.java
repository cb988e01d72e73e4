package io.github.redislock;

import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;
import org.springframework.data.redis.connection.RedisConnectionFactory;

/**
 * Gives a Spring Boot application its {@link RedisLocks}. It comes last, so that it also yields to
 * a bean of another auto-configuration.
 */
@AutoConfiguration(
        afterName = {
            "org.springframework.boot.autoconfigure.data.redis.RedisAutoConfiguration",
            "org.springframework.boot.data.redis.autoconfigure.DataRedisAutoConfiguration"
        })
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnClass(RedisConnectionFactory.class)
@ConditionalOnSingleCandidate(RedisConnectionFactory.class)
public class RedisLocksAutoConfiguration {
    /**
     * Lazy and with a qualified name, so that an application that does not inject it notices
     * nothing, whatever its factory and its beans are.
     */
    @Bean("io.github.redislock.redisLocks")
    @Lazy
    @ConditionalOnMissingBean
    RedisLocks redisLocks(
            RedisConnectionFactory factory, ObjectProvider<RedisConnector> connector) {
        return new RedisLocks(connector.getIfAvailable(() -> new SpringConnector(factory)));
    }
}
