package io.github.redislock;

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
 * Makes {@link WithLock} work. Without Spring Boot, {@code @Import} this class.
 *
 * <p>It has no conditions, so that an annotation without {@link RedisLocks} is an error instead of
 * being ignored. Beans without the annotation get no proxy, and an application that injects
 * advisors by type gets only its own.
 */
@AutoConfiguration
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@SuppressWarnings("PMD.UseUtilityClass") // Spring instantiates it.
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

    /**
     * Test slices, and applications with {@code spring.aop.auto=false}, may create no proxies. If
     * they have a creator of their own, a second one would apply its advisors again.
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
        };
    }
}
