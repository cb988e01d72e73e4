package io.github.redislock;

import io.github.redislock.internal.adapter.SetUp;
import io.github.redislock.internal.adapter.spring.BootFactory;
import io.github.redislock.internal.adapter.spring.ShutdownOrder;

import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;
import org.springframework.data.redis.connection.RedisConnectionFactory;

/**
 * Gives a Spring Boot application its {@link RedisLocks}. It comes last, so that it also yields to
 * a bean of another auto-configuration.
 */
@AutoConfiguration(afterName = {BootFactory.BOOT_3, BootFactory.BOOT_4})
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnClass(RedisConnectionFactory.class)
@ConditionalOnSingleCandidate(RedisConnectionFactory.class)
public class RedisLocksAutoConfiguration {
    private static final String LOCKS = "io.github.redislock.redisLocks";

    /**
     * Lazy and with a qualified name, so that an application that does not inject it notices
     * nothing, whatever its factory and its beans are.
     */
    @Bean(LOCKS)
    @Lazy
    @ConditionalOnMissingBean
    RedisLocks redisLocks(
            RedisConnectionFactory factory,
            ObjectProvider<RedisConnector> connector,
            BootFactory boot,
            ConfigurableListableBeanFactory beans) {
        RedisLocks locks = new RedisLocks(connector.getIfAvailable(() -> connect(factory, boot)));
        ShutdownOrder.register(beans, LOCKS);
        return locks;
    }

    private static RedisConnector connect(RedisConnectionFactory factory, BootFactory boot) {
        return SetUp.orClose(boot::destroy, () -> new SpringConnector(boot.substitute(factory)));
    }

    /** A bean, so that Spring closes it after the locks. */
    @Bean("io.github.redislock.bootFactory")
    @Lazy
    BootFactory bootFactory(ApplicationContext context) {
        return new BootFactory(context);
    }
}
