package io.github.redislock;

import io.github.redislock.internal.adapter.spring.BootLogging;
import io.github.redislock.internal.api.annotation.ClassProxies;
import io.github.redislock.internal.api.annotation.EarlyBeans;

import org.springframework.aop.config.AopConfigUtils;
import org.springframework.aop.framework.autoproxy.AbstractAdvisorAutoProxyCreator;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;

/**
 * Registers the beans that implement {@link WithLock}. Without Spring Boot, {@code @Import} this
 * class.
 *
 * <p>This configuration is unconditional, so that an annotation in an application without {@link
 * RedisLocks} fails at start-up instead of being ignored. Beans without the annotation get no
 * proxy. The advisors are not autowire candidates, so an application that injects advisors by type
 * receives only its own.
 */
@AutoConfiguration
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@SuppressWarnings("PMD.InstantiableUtilityClass") // Spring instantiates it.
public class WithLockAutoConfiguration {
    @Bean(name = WithLockAdvisor.NAME, autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static WithLockAdvisor withLockAdvisor() {
        return new WithLockAdvisor();
    }

    @Bean(name = "io.github.redislock.withLockCommitCheck", autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static WithLockAdvisor.CommitCheck withLockCommitCheck() {
        return new WithLockAdvisor.CommitCheck();
    }

    @Bean(name = EarlyBeans.NAME, autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static EarlyBeans withLockEarlyBeans() {
        return new EarlyBeans();
    }

    /**
     * Registers an auto-proxy creator if there is none, as in test slices or with {@code
     * spring.aop.auto=false}. An existing creator is kept, because a second one would apply the
     * application's advisors twice.
     */
    @Bean(name = "io.github.redislock.withLockProxies", autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static BeanFactoryPostProcessor withLockProxies() {
        return beans -> {
            String[] creators =
                    beans.getBeanNamesForType(AbstractAdvisorAutoProxyCreator.class, true, false);
            if (creators.length == 0) {
                AopConfigUtils.registerAutoProxyCreatorIfNecessary((BeanDefinitionRegistry) beans);
            }
            ClassProxies.request(beans);
        };
    }

    /** It is here because only this configuration also applies without a connection factory. */
    @Bean(name = "io.github.redislock.shutdownLog", autowireCandidate = false)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static BeanFactoryPostProcessor shutdownLog() {
        return BootLogging::prepareForShutdown;
    }
}
