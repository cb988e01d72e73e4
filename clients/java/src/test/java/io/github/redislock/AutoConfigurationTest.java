package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

import reactor.core.publisher.Mono;

import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;

/** Runs with every version of the table. */
@Timeout(120)
class AutoConfigurationTest {
    private final ServerProcess server = new ServerProcess();
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    AutoConfigurationTest() throws Exception {}

    @EnableAutoConfiguration
    static class Application {}

    @EnableSchedulerLock(defaultLockAtMostFor = "10m")
    static class Scheduling {}

    @Import(MemoryServerConfiguration.class)
    static class InMemory {}

    static class Jobs {
        @SchedulerLock(name = "report", lockAtLeastFor = "5m")
        public void report(Runnable work) {
            work.run();
        }
    }

    @AfterEach
    void close() {
        context.close();
        server.close();
    }

    @Test
    void aScheduledJobRunsOncePerPeriodAndCanExtendItsLock() throws Exception {
        context.register(Scheduling.class, Jobs.class);
        start();
        RedisLocks locks = context.getBean(RedisLocks.class);
        locks.get("k").run(() -> assertEquals(":1", server.call("EXISTS k")));
        assertEquals(
                ":1",
                context.getBean(ReactorLocks.class)
                        .mono("k", held -> Mono.fromCallable(() -> server.call("EXISTS k")))
                        .block());

        Jobs jobs = context.getBean(Jobs.class);
        String key = "job-lock:default:report";
        AtomicInteger runs = new AtomicInteger();
        jobs.report(runs::incrementAndGet);
        jobs.report(runs::incrementAndGet);
        assertEquals(1, runs.get());
        assertEquals(240_000, server.timeLeft(key), 60_000);

        assertTrue(locks.forceRelease(locks.inspect(key).holders().get(0)));
        jobs.report(() -> LockExtender.extendActiveLock(Duration.ofHours(2), Duration.ofHours(1)));
        assertEquals(3_540_000, server.timeLeft(key), 60_000);
    }

    @Test
    void aMemoryServerTakesThePlaceOfTheRealOne() throws Exception {
        context.register(InMemory.class, Scheduling.class, Jobs.class);
        start();
        assertLocksAreInMemory();
        assertEquals(":0", server.call("DBSIZE"));
    }

    /**
     * A slice has no auto-configuration of this package's, but may have the application's beans.
     */
    @Test
    void aMemoryServerAlsoServesATestSlice() {
        context.register(InMemory.class, Scheduling.class, Jobs.class);
        context.registerBean("own", RedisLocks.class, () -> new RedisLocks(new MemoryServer()));
        context.refresh();
        assertLocksAreInMemory();
    }

    @Test
    void anExecutorThatDependsOnBootsLocksStartsWithAMemoryServer() {
        context.register(InMemory.class, Scheduling.class, Jobs.class);
        declareExecutor("io.github.redislock.redisLocks");
        start();
        assertLocksAreInMemory();
    }

    @Test
    void anExecutorThatDependsOnBootsLocksStartsInATestSlice() {
        context.register(InMemory.class, Scheduling.class, Jobs.class);
        declareExecutor("io.github.redislock.redisLocks");
        context.refresh();
        assertLocksAreInMemory();
    }

    @Test
    void anExecutorThatDependsOnBootsFactoryStartsInATestSlice() {
        context.register(OwnBeans.class, InMemory.class, Scheduling.class, Jobs.class);
        declareExecutor(
                "redisConnectionFactory", "redisConnectionFactoryVirtualThreads", "redisLocks");
        context.refresh();
        assertLocksAreInMemory();
        assertArrayEquals(
                new String[] {"redisLocks"},
                context.getBeanFactory().getDependenciesForBean("taskExecutor"));
    }

    @Test
    void aTestSliceKeepsADependencyOnAFactoryThatExists() {
        context.register(InMemory.class);
        context.registerBean("redisConnectionFactory", Object.class);
        declareExecutor("redisConnectionFactory");
        context.refresh();
        assertArrayEquals(
                new String[] {"redisConnectionFactory"},
                context.getBeanFactory().getDependenciesForBean("taskExecutor"));
    }

    @Test
    void aWholeApplicationThatNamesTheWrongFactoryFailsWithAMemoryServer() {
        context.register(InMemory.class);
        declareExecutor("redisConnectionFactoryVirtualThreads");
        String message = assertThrows(RuntimeException.class, this::start).getMessage();
        assertTrue(message.contains("missing bean 'redisConnectionFactoryVirtual"), message);
    }

    @Test
    void aTestSliceDoesNotHideAMisspeltDependency() {
        context.register(InMemory.class);
        declareExecutor("redisConectionFactory");
        String message = assertThrows(RuntimeException.class, context::refresh).getMessage();
        assertTrue(message.contains("missing bean 'redisConectionFactory'"), message);
    }

    private void declareExecutor(String... dependsOn) {
        context.registerBean(
                "taskExecutor",
                ThreadPoolTaskExecutor.class,
                definition -> definition.setDependsOn(dependsOn));
    }

    static class OwnBeans {
        @Bean
        @Primary
        RedisConnector connector() {
            throw new IllegalStateException("no server runs");
        }

        @Bean
        @Primary
        RedisLocks redisLocks(RedisConnector connector) {
            throw new IllegalStateException("no server runs");
        }

        @Bean
        @Qualifier("payouts")
        RedisLocks quorum() {
            throw new IllegalStateException("no coordinator runs");
        }

        @Bean
        RedisLock payout(@Qualifier("payouts") RedisLocks locks, RedisConnector connector) {
            assertInstanceOf(MemoryServer.class, connector);
            return locks.get("k");
        }
    }

    @Test
    void withAMemoryServerTheApplicationsOwnBeansAreNotMade() {
        context.register(OwnBeans.class, InMemory.class, Scheduling.class, Jobs.class);
        context.refresh();
        assertLocksAreInMemory();
        assertSame(context.getBean(RedisLocks.class), context.getBean("redisLocks"));
        assertFalse(context.getBean(RedisLock.class).tryLock());
    }

    private void assertLocksAreInMemory() {
        MemoryServer memory = context.getBean(MemoryServer.class);
        memory.occupy("k");
        assertFalse(context.getBean(RedisLocks.class).get("k").tryLock());
        assertTrue(
                context.getBean(ReactorLocks.class)
                        .mono("r", held -> Mono.just(memory.heldKeys()))
                        .block()
                        .contains("r"));
        AtomicInteger runs = new AtomicInteger();
        context.getBean(Jobs.class).report(runs::incrementAndGet);
        context.getBean(Jobs.class).report(runs::incrementAndGet);
        assertEquals(1, runs.get());
        assertEquals(List.of("job-lock:default:report", "k"), memory.heldKeys());
    }

    @Test
    void theApplicationsOwnBeansWin() {
        LockProvider provider = job -> Optional.empty();
        context.registerBean(LockProvider.class, () -> provider);
        context.registerBean(
                "own",
                RedisLocks.class,
                () ->
                        new RedisLocks(
                                new SpringConnector(
                                        context.getBean(RedisConnectionFactory.class))));
        start();
        assertSame(provider, context.getBean(LockProvider.class));
        assertSame(context.getBean("own"), context.getBean(RedisLocks.class));
    }

    @Test
    void anotherKindOfFactoryFailsOnlyWhenLocksAreWanted() {
        Object identity = new Object();
        Object factory =
                Proxy.newProxyInstance(
                        getClass().getClassLoader(),
                        new Class<?>[] {RedisConnectionFactory.class},
                        (proxy, method, arguments) -> method.invoke(identity, arguments));
        context.registerBean(RedisConnectionFactory.class, () -> (RedisConnectionFactory) factory);
        start();
        RuntimeException failure =
                assertThrows(RuntimeException.class, () -> context.getBean(RedisLocks.class));
        assertTrue(
                failure.getMessage().contains("must be a LettuceConnectionFactory"),
                failure::toString);
    }

    private void start() {
        Map<String, Object> settings =
                Map.of(
                        "spring.data.redis.port",
                        server.port,
                        "spring.data.redis.repositories.enabled",
                        false);
        context.getEnvironment()
                .getPropertySources()
                .addFirst(new MapPropertySource("test", settings));
        context.register(Application.class);
        context.refresh();
    }
}
