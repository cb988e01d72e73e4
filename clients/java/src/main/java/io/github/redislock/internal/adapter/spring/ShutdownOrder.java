package io.github.redislock.internal.adapter.spring;

import io.github.redislock.internal.adapter.PrivateName;

import org.springframework.aop.framework.Advised;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.AsyncAnnotationAdvisor;
import org.springframework.scheduling.concurrent.ExecutorConfigurationSupport;
import org.springframework.util.ClassUtils;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.stream.Stream;

/**
 * Makes Spring destroy the connection factory and its dependencies last, so that a job can renew
 * and release its lock while an executor's destroy method waits for the job.
 *
 * <p>Spring destroys beans in the reverse order of their creation, but each bean after its
 * dependents. So every other bean becomes a dependent of the postponed beans, in the order in which
 * Spring would have destroyed it. The {@code RedisLocks} bean is not postponed: closing it fails
 * the waiters, which would otherwise delay the shutdown.
 */
public final class ShutdownOrder implements DisposableBean {
    /** The packages of the beans behind Boot's connection factory, and of the Redis clients. */
    private static final List<String> INFRASTRUCTURE =
            List.of("org.springframework.", "io.micrometer.", "io.lettuce.", "redis.clients.");

    private static final boolean HAS_MICROMETER =
            ClassUtils.isPresent(
                    "io.micrometer.core.instrument.MeterRegistry",
                    ShutdownOrder.class.getClassLoader());

    private final DefaultSingletonBeanRegistry beans;

    /** The beans through which the locks connect. */
    private final List<String> connections;

    private ShutdownOrder(DefaultSingletonBeanRegistry beans, List<String> connections) {
        this.beans = beans;
        this.connections = connections;
    }

    /**
     * Call this while Spring creates the bean named {@code locks}. The callback then runs right
     * after that bean's destruction, and before its connection factory's. Unlike a listener for
     * {@code ContextClosedEvent}, it is never asynchronous, and also runs after a failed start.
     */
    public static void register(ConfigurableListableBeanFactory factory, String locks) {
        if (factory instanceof DefaultSingletonBeanRegistry beans) {
            List<String> connections =
                    Stream.of(beans.getDependenciesForBean(locks))
                            .filter(name -> !isUnusedFactory(beans.getSingleton(name)))
                            .toList();
            beans.registerDisposableBean(
                    locks + ".shutdownOrder", new ShutdownOrder(beans, connections));
        }
    }

    @Override
    public void destroy() {
        Set<String> postponed = withDependencies(connections.stream());
        List<String> remaining = remainingBeans();
        Set<String> pinned =
                withDependencies(postponed.stream().filter(name -> keepsItsPlace(name, remaining)));
        postponed.removeAll(pinned);

        List<String> others = new ArrayList<>();
        Set<String> visited = new HashSet<>();
        for (String name : remaining) {
            if (pinned.contains(name)) {
                // The connection factory depends on this bean, so it cannot be postponed further.
                break;
            }
            collectOthers(name, postponed, visited, others);
        }
        for (String name : postponed) {
            others.forEach(other -> beans.registerDependentBean(name, other));
        }
    }

    /** Adds the bean, or the dependents that Spring would destroy at a postponed bean's turn. */
    private void collectOthers(
            String name, Set<String> postponed, Set<String> visited, List<String> others) {
        if (!postponed.contains(name)) {
            others.add(name);
        } else if (visited.add(name)) {
            for (String dependent : beans.getDependentBeans(name)) {
                collectOthers(dependent, postponed, visited, others);
            }
        }
    }

    /**
     * Returns the beans that have yet to get their turn, in Spring's order. The public {@code
     * getSingletonNames} has another order: that in which their creation began.
     */
    private List<String> remainingBeans() {
        Map<?, ?> disposable = (Map<?, ?>) PrivateName.SPRING_DISPOSABLE_BEANS.reader(beans).get();
        List<String> names = new ArrayList<>();
        synchronized (disposable) { // Spring guards the map with its own monitor.
            disposable.keySet().forEach(name -> names.add((String) name));
        }
        Collections.reverse(names);
        return names;
    }

    private Set<String> withDependencies(Stream<String> roots) {
        Set<String> found = new HashSet<>();
        roots.forEach(name -> addWithDependencies(name, found));
        return found;
    }

    private void addWithDependencies(String name, Set<String> found) {
        if (found.add(name)) {
            for (String dependency : beans.getDependenciesForBean(name)) {
                addWithDependencies(dependency, found);
            }
        }
    }

    /** {@link BootFactory} connects in place of a factory that is not Spring's own. */
    private static boolean isUnusedFactory(Object bean) {
        return bean instanceof RedisConnectionFactory factory && !SpringAdapter.supports(factory);
    }

    /**
     * An executor's tasks use beans that it does not depend on. The destroy method of a bean that
     * has or calls an {@code @Async} method may submit a task, or stop one that an executor waits
     * for. An application's destroy method may also reach an older bean through an event, an {@code
     * ObjectProvider} or {@code @Lazy}, for which Spring has recorded no dependency. The destroy
     * methods of Spring's own connection factories do none of this.
     */
    private boolean keepsItsPlace(String name, List<String> disposable) {
        if (disposable.contains(name) && runsApplicationCode(beans.getSingleton(name))) {
            return true;
        }
        Set<String> used =
                connections.contains(name) ? Set.of(name) : withDependencies(Stream.of(name));
        return used.stream().map(beans::getSingleton).anyMatch(ShutdownOrder::runsTasks);
    }

    private static boolean runsApplicationCode(Object bean) {
        if (bean == null || bean instanceof BootFactory) {
            return false;
        }
        return INFRASTRUCTURE.stream().noneMatch(bean.getClass().getName()::startsWith)
                || HAS_MICROMETER && MeterRegistries.mayReadGaugesOnClose(bean);
    }

    private static boolean runsTasks(Object bean) {
        return bean instanceof Executor
                || bean instanceof TaskScheduler
                || bean instanceof ExecutorConfigurationSupport
                || bean instanceof Advised proxy
                        && Stream.of(proxy.getAdvisors())
                                .anyMatch(AsyncAnnotationAdvisor.class::isInstance);
    }
}
