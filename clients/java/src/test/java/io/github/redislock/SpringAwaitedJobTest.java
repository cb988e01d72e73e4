package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.Stream;

/**
 * Tests which connections a job has while the shutdown waits for it, with each kind of connection
 * factory. Runs with every tested version of Spring.
 */
@Timeout(120)
class SpringAwaitedJobTest {
    private final ClosingApplication application = new ClosingApplication();
    private final AnnotationConfigApplicationContext context = application.context;
    private final ServerProcess server = application.server;

    SpringAwaitedJobTest() throws Exception {
        // Starting the server may throw.
    }

    @AfterEach
    void close() throws InterruptedException {
        application.close();
    }

    static class OwnFactory {
        @Bean
        LettuceConnectionFactory factory(
                @Value("${spring.data.redis.port}") int port, ClientResources resources) {
            return new LettuceConnectionFactory(
                    new RedisStandaloneConfiguration(ServerProcess.HOST, port),
                    LettuceClientConfiguration.builder().clientResources(resources).build());
        }
    }

    static class Database implements DisposableBean {
        volatile boolean isClosed;

        @Override
        public void destroy() {
            isClosed = true;
        }
    }

    record Listener(Database database) {}

    @Import({Database.class, Listener.class})
    static class FactoryBesideListener extends OwnFactory {
        @Autowired Listener listener;
    }

    static class FactoryBesideExecutor extends OwnFactory {
        @Autowired ThreadPoolTaskExecutor executor;
    }

    static class LettuceSubclass {
        @Bean
        LettuceConnectionFactory factory(
                @Value("${spring.data.redis.port}") int port, ClientResources resources) {
            return new LettuceConnectionFactory(
                    new RedisStandaloneConfiguration(ServerProcess.HOST, port),
                    LettuceClientConfiguration.builder().clientResources(resources).build()) {};
        }
    }

    static class SubclassWithDeclaredResources extends LettuceSubclass {
        @Bean(destroyMethod = "shutdown")
        ClientResources resources() {
            return ClientResources.create();
        }
    }

    static class JedisSubclass {
        @Bean
        JedisConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new JedisConnectionFactory(
                    new RedisStandaloneConfiguration(ServerProcess.HOST, port)) {};
        }
    }

    static class OwnConnector {
        @Bean
        RedisConnector connector(RedisConnectionFactory factory) {
            return new SpringConnector(factory);
        }
    }

    @Import(LettuceSubclass.class)
    static class OwnConnectorOverSubclass extends OwnConnector {}

    static Stream<Arguments> factories() {
        return Stream.of(
                Arguments.of("lettuce", SpringShutdownTest.Application.class),
                Arguments.of("jedis", SpringShutdownTest.Application.class),
                Arguments.of("lettuce", SpringShutdownTest.UnknownFactory.class),
                Arguments.of("lettuce", LettuceSubclass.class),
                Arguments.of("jedis", JedisSubclass.class));
    }

    @ParameterizedTest
    @MethodSource("factories")
    void aJobReconnectsAndOpensANewConnection(String client, Class<?> factory) throws Exception {
        application.properties.put("spring.data.redis.client-type", client);
        application.start(factory);
        RedisLocks locks = application.locks();
        LockHandle held = locks.get("first").acquire();
        assertEquals(
                ":1",
                application.duringShutdown(() -> {
                    assertNotEquals(":0", server.call("CLIENT KILL TYPE normal"));
                    held.extend(Duration.ofHours(1));
                    assertTrue(areLocksConnected());
                    assertTrue(held.release());
                    waitUntil("the locks disconnect", () -> !areLocksConnected());
                    return locks.get("second").call(() -> server.call("EXISTS second"));
                }));
        assertEquals(":0", server.call("EXISTS first second"));
    }

    @ParameterizedTest
    @ValueSource(
            classes = {
                FactoryBesideListener.class,
                FactoryBesideExecutor.class,
                SubclassWithDeclaredResources.class,
                OwnConnector.class,
                OwnConnectorOverSubclass.class
            })
    void aJobKeepsItsLock(Class<?> configuration) throws Exception {
        application.start(configuration);
        assertKeepsLock();
    }

    @Test
    void aJobKeepsItsLockIfACallbackShutsDownTheResources() throws Exception {
        ClientResources resources = ClientResources.create();
        context.getBeanFactory().registerSingleton("resources", resources);
        application.start();
        context.getDefaultListableBeanFactory()
                .registerDisposableBean("resources", () -> resources.shutdown().get());
        assertKeepsLock();
        assertTrue(resources.eventExecutorGroup().isShuttingDown());
    }

    static class Orders extends Database {
        @Autowired RedisLocks locks;

        public void receive() {
            locks.inspect("order");
        }
    }

    static class FactoryBesideLazyBean extends OwnFactory {
        @Autowired @Lazy Orders orders;
    }

    @Test
    void aJobKeepsItsLockIfTheFactoryDependsOnABeanThatUsesTheLocks() throws Exception {
        application.start(FactoryBesideLazyBean.class, Orders.class);
        // Spring records the dependency at the first call.
        context.getBean(FactoryBesideLazyBean.class).orders.receive();
        assertKeepsLock();
    }

    static class Migration implements BeanFactoryPostProcessor, Ordered {
        @Override
        public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
            beans.getBean("taskExecutor");
            RedisLock lock = beans.getBean(RedisLocks.class).get("migration");
            lock.lock();
            lock.unlock();
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }
    }

    @Test
    void aPostProcessorCanTakeALock() throws Exception {
        context.registerBean(
                LettuceConnectionFactory.class,
                () -> new LettuceConnectionFactory(ServerProcess.HOST, server.port));
        application.start(Migration.class);
        assertKeepsLock();
    }

    @Test
    void aJobKeepsItsLockAfterAFailedStart() throws Exception {
        List<Future<Boolean>> jobs = new ArrayList<>();
        context.registerBean(
                SmartInitializingSingleton.class,
                () ->
                        () -> {
                            LockHandle held =
                                    assertDoesNotThrow(
                                            () -> application.locks().get("job").acquire());
                            jobs.add(application.submit(Thread.currentThread(), held::release));
                            throw new BeanCreationException("broken");
                        });
        assertThrows(BeanCreationException.class, application::start);
        assertTrue(jobs.get(0).get());
    }

    @ParameterizedTest
    @ValueSource(classes = {SpringShutdownTest.Application.class, FactoryBesideListener.class})
    void aJobReleasesAlthoughSpringHasStoppedItsTemplate(Class<?> factory) throws Exception {
        application.start(factory);
        StringRedisTemplate redis = context.getBean(StringRedisTemplate.class);
        LockHandle held = application.locks().get("job").acquire();
        assertTrue(
                application.duringShutdown(() -> {
                    assertThrows(IllegalStateException.class, () -> redis.hasKey("job"));

                    return held.release();
                }));
    }

    @Test
    void aBlockingReadEndsBeforeTheWaitForJobs() throws Exception {
        application.start(FactoryBesideListener.class);
        application.locks();
        StringRedisTemplate redis = context.getBean(StringRedisTemplate.class);
        Future<?> read =
                ServerProcess.inThread(() -> redis.opsForList().leftPop("queue", Duration.ZERO));
        waitUntil("it blocks", () -> server.info("blocked_clients") == 1);
        application.duringShutdown(() -> {
            waitUntil("the factory's stop ends it", read::isDone);
            return null;
        });
        assertThrows(ExecutionException.class, read::get);
    }

    static class FactoryWithCredentials {
        /** Each new connection asks the bean, as it would ask a credentials provider. */
        @Bean(destroyMethod = "shutdown")
        ClientResources resources(Database secrets) {
            return ClientResources.builder()
                    .nettyCustomizer(
                            new NettyCustomizer() {
                                @Override
                                public void afterChannelInitialized(Channel channel) {
                                    if (secrets.isClosed) {
                                        throw new IllegalStateException("the secrets are closed");
                                    }
                                }
                            })
                    .build();
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aBeanThatReconnectingNeedsMustOutliveTheExecutor(boolean hasDependsOn) throws Exception {
        context.registerBean("secrets", Database.class);
        if (hasDependsOn) {
            context.getBeanDefinition("taskExecutor").setDependsOn("secrets");
        }
        application.start(FactoryWithCredentials.class);
        Duration ttl = Duration.ofSeconds(hasDependsOn ? 600 : 2);
        LockHandle held =
                application.locks().get("job", LockOptions.DEFAULT.withTtl(ttl)).acquire();
        application.duringShutdown(() -> {
            server.call("CLIENT KILL TYPE normal");
            if (hasDependsOn) {
                held.extend(Duration.ofHours(1));
                assertTrue(held.release());
            }
            waitUntil("the lock is gone", () -> server.call("EXISTS job").equals(":0"));
            return null;
        });
    }

    private boolean areLocksConnected() throws IOException {
        return server.call("CLIENT LIST").matches("(?is).*cmd=lock\\..*");
    }

    private void assertKeepsLock() throws Exception {
        LockHandle held = application.locks().get("job").acquire();
        assertTrue(application.duringShutdown(held::release));
        assertEquals(":0", server.call("EXISTS job"));
    }
}
