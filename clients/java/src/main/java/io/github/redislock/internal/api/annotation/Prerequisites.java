package io.github.redislock.internal.api.annotation;

import org.springframework.aop.framework.autoproxy.AbstractAdvisorAutoProxyCreator;
import org.springframework.aop.framework.autoproxy.DefaultAdvisorAutoProxyCreator;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.scheduling.annotation.AsyncAnnotationBeanPostProcessor;
import org.springframework.scheduling.config.TaskManagementConfigUtils;

import java.util.stream.Stream;

/**
 * Checks at start-up that the application has the Spring features that an annotated method needs.
 */
public final class Prerequisites {
    private Prerequisites() {}

    /**
     * Throws if {@code @Async} or the lock's advisor would not be applied to the method. Call this
     * after the application's singletons have been created.
     */
    public static void require(ListableBeanFactory beans, LockedMethod method) {
        if (method.returnsFuture() && !hasAsync(beans)) {
            throw new IllegalStateException(
                    method.name()
                            + ": it returns a future, and its @Async has no effect: add"
                            + " @EnableAsync to a configuration class");
        }
        if (creatorsThatLock(beans).findAny().isEmpty()) {
            throw new IllegalStateException(
                    method.name()
                            + ": the application's DefaultAdvisorAutoProxyCreator skips the"
                            + " annotation: remove its setUsePrefix(true)");
        }
    }

    /** Returns the auto-proxy creators that apply the lock's advisor. */
    static Stream<AbstractAdvisorAutoProxyCreator> creatorsThatLock(ListableBeanFactory beans) {
        return beans
                .getBeansOfType(AbstractAdvisorAutoProxyCreator.class, false, false)
                .values()
                .stream()
                .filter(creator -> !skipsOurAdvisors(creator));
    }

    static boolean hasAsync(ListableBeanFactory beans) {
        // The processor's bean name differs between Spring's versions, so look for its type.
        String[] processors =
                beans.getBeanNamesForType(AsyncAnnotationBeanPostProcessor.class, false, false);
        return processors.length > 0
                || beans.containsBean(TaskManagementConfigUtils.ASYNC_EXECUTION_ASPECT_BEAN_NAME);
    }

    private static boolean skipsOurAdvisors(AbstractAdvisorAutoProxyCreator creator) {
        return creator instanceof DefaultAdvisorAutoProxyCreator own && own.isUsePrefix();
    }
}
