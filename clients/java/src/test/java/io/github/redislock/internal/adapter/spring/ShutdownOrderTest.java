package io.github.redislock.internal.adapter.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.scheduling.annotation.AsyncAnnotationAdvisor;

import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Executor;

/** Compares Spring's own order of destruction with ours. Runs with every version of Spring. */
class ShutdownOrderTest {
    private static final List<String> NEEDED = List.of("factory", "resources", "meters");

    private final DefaultListableBeanFactory beans = new DefaultListableBeanFactory();
    private final List<String> destroyed = new ArrayList<>();

    @Test
    void onlyTheFactoryAndItsDependenciesMoveToTheEnd() {
        for (int seed = 0; seed < 500; seed++) {
            List<String> expected = destroyRandomBeans(seed, false);
            expected.removeAll(NEEDED);
            expected.addAll(NEEDED);
            assertEquals(expected, destroyRandomBeans(seed, true), "seed " + seed);
        }
    }

    @Test
    void anExecutorThatTheFactoryDependsOnKeepsItsPlace() {
        create("database");
        beans.registerSingleton("pinned", (Executor) Runnable::run);
        create("pinned");
        create("executor");
        create("factory", "pinned");
        createLocks(true);
        beans.destroySingletons();
        assertEquals(List.of("locks", "executor", "factory", "pinned", "database"), destroyed);
    }

    /** The bean {@code async} has no destroy method, and no dependency on its executor. */
    @Test
    void aDependencyThatCallsAnAsyncBeanIsDestroyedBeforeTheExecutor() {
        create("executor");
        ProxyFactory async = new ProxyFactory(new ArrayList<>());
        async.addAdvisor(new AsyncAnnotationAdvisor());
        beans.registerSingleton("async", async.getProxy());
        create("caller", "async");
        create("scheduler");
        create("factory", "caller");
        createLocks(true);
        beans.destroySingletons();
        assertEquals(List.of("locks", "scheduler", "factory", "caller", "executor"), destroyed);
    }

    @Test
    void destroyingOnlyTheFactoryLeavesOtherBeans() {
        create("executor");
        create("factory");
        createLocks(true);
        beans.destroySingleton("factory");
        assertEquals(List.of("locks", "factory"), destroyed);
    }

    /**
     * The graph has cycles, beans without a destroy method, and beans that depend on younger ones,
     * as after a {@code @Lazy} injection.
     */
    private List<String> destroyRandomBeans(int seed, boolean postpones) {
        Random random = new Random(seed);
        List<String> others = new ArrayList<>();
        List<Runnable> steps =
                List.of(
                        () -> create("meters"),
                        () -> create("resources", "meters"),
                        () -> create("factory", "resources"),
                        () -> createLocks(postpones),
                        () -> {});
        for (Runnable step : steps) {
            for (int count = random.nextInt(5); count > 0; count--) {
                String name = "bean" + others.size();
                others.add(name);
                if (random.nextInt(4) > 0) {
                    create(name);
                }
            }
            step.run();
        }
        List<String> all = new ArrayList<>(others);
        all.addAll(NEEDED);
        all.add("locks");
        for (String name : others) {
            for (int count = random.nextInt(3); count > 0; count--) {
                beans.registerDependentBean(all.get(random.nextInt(all.size())), name);
            }
        }
        destroyed.clear();
        beans.destroySingletons();
        return new ArrayList<>(destroyed);
    }

    private void createLocks(boolean postpones) {
        beans.registerDependentBean("factory", "locks");
        if (postpones) {
            ShutdownOrder.register(beans, "locks");
        }
        create("locks");
    }

    private void create(String name, String... dependencies) {
        for (String dependency : dependencies) {
            beans.registerDependentBean(dependency, name);
        }
        beans.registerDisposableBean(name, () -> destroyed.add(name));
    }
}
