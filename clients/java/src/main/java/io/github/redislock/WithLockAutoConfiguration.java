package io.github.redislock;

import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;
import org.springframework.core.type.AnnotationMetadata;

/**
 * Makes {@link WithLock} work. Without Spring Boot, {@code @Import} this class.
 *
 * <p>It has no conditions, so that an annotation without {@link RedisLocks} is an error instead of
 * being ignored. Beans without the annotation get no proxy.
 */
@AutoConfiguration
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@Import(WithLockAutoConfiguration.Proxies.class)
@SuppressWarnings("PMD.UseUtilityClass") // Spring instantiates it.
public class WithLockAutoConfiguration {
    @Bean(WithLockAdvisor.NAME)
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static WithLockAdvisor withLockAdvisor() {
        return new WithLockAdvisor();
    }

    @Bean("io.github.redislock.withLockCommitCheck")
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static WithLockAdvisor.CommitCheck withLockCommitCheck() {
        return new WithLockAdvisor.CommitCheck();
    }

    /** Test slices, and applications with {@code spring.aop.auto=false}, may create no proxies. */
    static final class Proxies implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(
                AnnotationMetadata importer, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }
}
