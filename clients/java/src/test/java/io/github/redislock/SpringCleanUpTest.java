package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.spring.ContextEnd;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.DefaultClientResources;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;

/** Tests what a closed context leaves behind. Runs with every tested version of Spring. */
@Timeout(120)
class SpringCleanUpTest {
    private final ClosingApplication application = new ClosingApplication();
    private final AnnotationConfigApplicationContext context = application.context;
    private final ServerProcess server = application.server;
    private final Resources resources = new Resources();

    SpringCleanUpTest() throws Exception {
        // Starting the server may throw.
    }

    /** Counts the calls of its destroy method. */
    public static class Resources extends DefaultClientResources {
        final AtomicInteger shutdowns = new AtomicInteger();

        Resources() {
            super(builder());
        }

        @Override
        public io.netty.util.concurrent.Future<Boolean> shutdown() {
            shutdowns.incrementAndGet();
            return super.shutdown();
        }
    }

    record ResourcesFactory(Resources resources)
            implements FactoryBean<ClientResources>, DisposableBean {
        @Override
        public ClientResources getObject() {
            return resources;
        }

        @Override
        public Class<?> getObjectType() {
            return ClientResources.class;
        }

        @Override
        public void destroy() {
            resources.shutdown();
        }
    }

    @AfterEach
    void close() throws InterruptedException {
        application.close();
        resources.shutdown();
    }

    @ParameterizedTest
    @CsvSource({"shutdown, 1", "(inferred), 1", "'', 0"})
    void clientResourcesAreShutDownLastAndAsDeclared(String method, int times) throws Exception {
        registerResources(context, method);
        assertShutDownLast(times);
    }

    @Test
    void clientResourcesOfAFactoryBeanAreShutDownLast() throws Exception {
        context.registerBean(ResourcesFactory.class, () -> new ResourcesFactory(resources));
        assertShutDownLast(1);
    }

    @Test
    void clientResourcesOfAParentStayOpen() throws Exception {
        try (GenericApplicationContext parent = new GenericApplicationContext()) {
            registerResources(parent, "shutdown");
            parent.refresh();
            context.setParent(parent);
            assertShutDownLast(0);
        }
    }

    @Test
    void clientResourcesAreShutDownOnceAfterAFailedStart() {
        registerResources(context, "shutdown");
        context.registerBean(
                "broken",
                Object.class,
                () -> {
                    application.locks();
                    throw new UnsupportedOperationException();
                });
        assertTrue(
                assertThrows(BeanCreationException.class, application::start)
                        .contains(UnsupportedOperationException.class));
        assertEquals(1, resources.shutdowns.get());
    }

    @Test
    void locksWorkForAsLongAsAParentsFactory() throws Exception {
        try (GenericApplicationContext parent = new GenericApplicationContext()) {
            parent.registerBean(
                    LettuceConnectionFactory.class,
                    () -> new LettuceConnectionFactory(ServerProcess.HOST, server.port));
            parent.refresh();
            context.setParent(parent);
            application.start();
            LockHandle held = application.locks().get("job").acquire();
            context.close();
            assertTrue(held.release());
        }
    }

    @Test
    void destroyingOnlyTheFactoryClosesItAtOnce() {
        registerResources(context, "shutdown");
        application.start();
        RedisLock lock = application.locks().get("job");
        RedisConnectionFactory factory = context.getBean(RedisConnectionFactory.class);
        context.getDefaultListableBeanFactory().destroySingleton("redisConnectionFactory");
        assertThrows(IllegalStateException.class, factory::getConnection);
        assertThrows(LockException.Closed.class, lock::lock);
        assertEquals(0, resources.shutdowns.get());
    }

    @Test
    void anApplicationThatNeverInjectsTheLocksNoticesNothing() throws Exception {
        registerResources(context, "shutdown");
        application.start();
        RedisConnectionFactory factory = context.getBean(RedisConnectionFactory.class);
        assertFalse(context.getBeanFactory().containsSingleton("io.github.redislock.redisLocks"));
        assertFalse(context.getBean(ContextEnd.class).isRunning());
        application.duringShutdown(() -> {
            assertEquals(1, resources.shutdowns.get());
            return assertThrows(IllegalStateException.class, factory::getConnection);
        });
    }

    /** The subclass has no shared resources, so the locks' client has threads of its own. */
    @ParameterizedTest
    @ValueSource(
            classes = {
                SpringShutdownTest.Application.class,
                SpringShutdownTest.AuditedFactory.class,
                SpringShutdownTest.UnknownFactory.class
            })
    void aForgottenLockExpiresAndLeavesNoClient(Class<?> factory) throws Exception {
        Set<Thread> before = Thread.getAllStackTraces().keySet();
        application.start(SpringShutdownTest.Audit.class, factory);
        application.locks().get("job", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(1))).lock();
        context.close();
        waitUntil("the lock expires", () -> server.call("EXISTS job").equals(":0"));
        waitUntil("the locks disconnect", () -> server.info("connected_clients") == 1);
        waitUntil(
                "the client's threads end",
                () ->
                        Thread.getAllStackTraces().keySet().stream()
                                .filter(thread -> thread.getName().startsWith("lettuce-"))
                                .allMatch(before::contains));
    }

    private void registerResources(GenericApplicationContext owner, String destroyMethod) {
        owner.registerBean(
                Resources.class, () -> resources, bean -> bean.setDestroyMethodName(destroyMethod));
    }

    private void assertShutDownLast(int times) throws Exception {
        application.start();
        application.locks();
        assertSame(resources, context.getBean(LettuceConnectionFactory.class).getClientResources());
        assertEquals(0, application.duringShutdown(resources.shutdowns::get));
        assertEquals(times, resources.shutdowns.get());
    }
}
