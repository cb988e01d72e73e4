package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.RedisClient;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.composite.CompositeMeterRegistry;
import io.micrometer.core.instrument.logging.LoggingMeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;

import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.task.ThreadPoolTaskExecutorBuilder;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.DependsOn;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;

/**
 * Tests the locks of jobs that Spring's shutdown waits for. Runs with every tested version of
 * Spring. The executors would wait for longer than the timeout of a test.
 */
@Timeout(120)
class SpringShutdownTest {
    private static final int PATIENCE_SECONDS = 600;

    private final ServerProcess server = new ServerProcess();
    private final Warnings warnings = new Warnings();
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();
    private final Map<String, Object> properties = new HashMap<>();
    private final Thread shutdown = new Thread(context::close);
    private final Work work = new Work();

    SpringShutdownTest() throws Exception {
        // Starting the server may throw.
    }

    @EnableAutoConfiguration
    @EnableAsync
    static class Application {}

    /** Blocks until the test ends it. */
    static final class Work {
        private final CountDownLatch started = new CountDownLatch(1);
        private final CountDownLatch ended = new CountDownLatch(1);

        void run() throws InterruptedException {
            started.countDown();
            ended.await();
        }
    }

    static class Export {
        @Async
        @WithLock(value = "export", ttl = "${ttl:10m}")
        public Future<Void> run(Work work) throws InterruptedException {
            work.run();
            return CompletableFuture.completedFuture(null);
        }
    }

    /** Is created before the other beans of a test, so Spring destroys the executor after them. */
    @DependsOn("taskExecutor")
    @SuppressWarnings("PMD.InstantiableUtilityClass") // Spring instantiates it.
    static class OwnExecutor {
        @Bean
        static ThreadPoolTaskExecutor taskExecutor() {
            ThreadPoolTaskExecutor executor = new ThreadPoolTaskExecutor();
            executor.setWaitForTasksToCompleteOnShutdown(true);
            executor.setAwaitTerminationSeconds(PATIENCE_SECONDS);
            return executor;
        }
    }

    @AfterEach
    void close() throws InterruptedException {
        work.ended.countDown();
        shutdown.interrupt();
        shutdown.join();
        context.close();
        warnings.close();
        server.close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void aLockIsRenewedWhileBootsExecutorAwaitsItsJob(String client) throws Exception {
        properties.put("spring.data.redis.client-type", client);
        properties.put("ttl", "9s");
        start(Export.class);
        Future<Void> job = context.getBean(Export.class).run(work);
        beginShutdown();
        server.call("CONFIG RESETSTAT");
        waitUntil(
                "it renews",
                () -> server.call("INFO commandstats").matches("(?is).*lock.renew:.*"));
        assertReleases("export");
        job.get();
    }

    @Test
    void aJobOfTheApplicationsExecutorReleasesItsLock() throws Exception {
        start(OwnExecutor.class, Export.class);
        assertExportOutlastsShutdown();
    }

    @Test
    void aJobReleasesItsLockWithLazyInitialization() throws Exception {
        context.addBeanFactoryPostProcessor(new LazyInitializationBeanFactoryPostProcessor());
        start(OwnExecutor.class);
        Executor executor = context.getBean("taskExecutor", Executor.class);
        RedisLock lock = context.getBean(RedisLocks.class).get("export");
        executor.execute(
                new FutureTask<>(() -> {
                    lock.run(work::run);
                    return null;
                }));
        beginShutdown();
        assertReleases("export");
    }

    @EnableScheduling
    @EnableSchedulerLock(defaultLockAtMostFor = "10m")
    static class OwnScheduler {
        @Bean
        ThreadPoolTaskScheduler taskScheduler() {
            ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler();
            scheduler.setWaitForTasksToCompleteOnShutdown(true);
            scheduler.setAwaitTerminationSeconds(PATIENCE_SECONDS);
            return scheduler;
        }
    }

    static class Report {
        @Autowired private Work work;

        @Scheduled(fixedDelay = 600_000)
        @SchedulerLock(name = "report")
        public void run() throws InterruptedException {
            work.run();
        }
    }

    static class OwnProvider {
        @Bean
        ShedLockProvider provider(RedisLocks locks) {
            return new ShedLockProvider(locks, "own");
        }
    }

    @Test
    void aShedLockJobReleasesItsLock() throws Exception {
        start(OwnScheduler.class, Report.class);
        beginShutdown();
        assertReleases("job-lock:default:report");
    }

    @Test
    void aShedLockJobReleasesItsLockWithTheApplicationsProvider() throws Exception {
        start(OwnScheduler.class, Report.class, OwnProvider.class);
        beginShutdown();
        assertReleases("job-lock:own:report");
    }

    /** Shows no settings, like Redisson's factory. */
    static class UnknownFactory implements DisposableBean {
        private LettuceConnectionFactory hidden;
        private volatile boolean isDestroyed;

        @Bean
        RedisConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            hidden = new LettuceConnectionFactory(ServerProcess.HOST, port);
            hidden.afterPropertiesSet();
            return (RedisConnectionFactory)
                    Proxy.newProxyInstance(
                            getClass().getClassLoader(),
                            new Class<?>[] {RedisConnectionFactory.class},
                            (proxy, method, arguments) -> method.invoke(hidden, arguments));
        }

        @Override
        public void destroy() {
            hidden.destroy();
            isDestroyed = true;
        }
    }

    @Test
    void aFactoryThatLocksDoNotUseIsNotPostponed() throws Exception {
        start(OwnExecutor.class, Export.class, UnknownFactory.class);
        UnknownFactory factory = context.getBean(UnknownFactory.class);
        assertExportOutlastsShutdown(() -> assertTrue(factory.isDestroyed));
    }

    @Test
    void aWaitingJobFailsAndDoesNotDelayTheShutdown() throws Exception {
        server.call("LOCK.ACQUIRE export rival 600000");
        start(OwnExecutor.class, Export.class);
        Future<Void> job = context.getBean(Export.class).run(work);
        waitUntil("it waits", () -> server.waiters("export") == 1);
        context.close();
        assertInstanceOf(
                LockException.Closed.class,
                assertThrows(ExecutionException.class, job::get).getCause());
    }

    static class Poller implements DisposableBean {
        @Autowired private Work work;

        @Async
        public void poll() throws InterruptedException {
            work.run();
        }

        @Override
        public void destroy() {
            work.ended.countDown();
        }
    }

    /** The connection factory depends on the class that declares it, and so on the poller. */
    static class FactoryBesidePoller {
        @Autowired Poller poller;

        @Bean
        LettuceConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port);
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {Application.class, FactoryBesidePoller.class})
    void aDestroyMethodStopsAnAsyncLoopBeforeTheExecutorAwaitsIt(Class<?> factory)
            throws Exception {
        start(OwnExecutor.class, Poller.class, Export.class, factory);
        context.getBean(Poller.class).poll();
        waitUntil("the work starts", () -> work.started.getCount() == 0);
        context.close();
        assertFalse(Thread.interrupted(), "the executor waited until the test's timeout");
    }

    static class Audit implements DisposableBean {
        private final List<String> entries = new CopyOnWriteArrayList<>();

        @EventListener
        public void write(String entry) {
            entries.add(entry);
        }

        @Override
        public void destroy() {
            write("closed");
        }
    }

    /** Spring records no dependency on the audit for any of these calls. */
    static class AuditedSecrets implements DisposableBean {
        @Autowired private ApplicationEventPublisher events;
        @Autowired private ObjectProvider<Audit> provider;
        @Autowired @Lazy private Audit lazy;

        @Override
        public void destroy() {
            events.publishEvent("event");
            provider.getObject().write("provider");
            lazy.write("lazy");
        }
    }

    static class FactoryBesideSecrets {
        @Autowired AuditedSecrets secrets;

        @Bean
        LettuceConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port);
        }
    }

    @Test
    void aDestroyMethodOfTheFactorysDependencyReachesOlderBeans() {
        start(Audit.class, AuditedSecrets.class, FactoryBesideSecrets.class, Export.class);
        Audit audit = context.getBean(Audit.class);
        context.close();
        assertEquals(List.of("event", "provider", "lazy", "closed"), audit.entries);
    }

    static class AuditedFactory {
        @Bean
        LettuceConnectionFactory factory(
                @Value("${spring.data.redis.port}") int port, @Lazy Audit audit) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port) {
                @Override
                public void destroy() {
                    audit.write("factory");
                    super.destroy();
                }
            };
        }
    }

    @Test
    void aDestroyMethodOfAFactorySubclassReachesOlderBeans() {
        start(Audit.class, AuditedFactory.class, Export.class);
        Audit audit = context.getBean(Audit.class);
        context.close();
        assertEquals(List.of("factory", "closed"), audit.entries);
    }

    static class PushedMeters {
        @Bean
        MeterRegistry meters(ObjectProvider<Audit> audits) {
            MeterRegistry meters = new LoggingMeterRegistry();
            meters.gauge("audit", audits.getObject(), audit -> audit.entries.add("read") ? 1 : 0);
            return meters;
        }
    }

    static class FactoryBesideMeters {
        @Bean
        @DependsOn("meters")
        LettuceConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port);
        }
    }

    @Test
    void aPushRegistryThatTheFactoryDependsOnReadsNoDestroyedBean() {
        start(Audit.class, PushedMeters.class, FactoryBesideMeters.class, Export.class);
        Audit audit = context.getBean(Audit.class);
        context.close();
        assertEquals("read", audit.entries.get(0));
        assertEquals("closed", audit.entries.get(audit.entries.size() - 1));
    }

    /** Like StatsD's registry, it pushes without being a {@code PushMeterRegistry}. */
    static class FlushingRegistry extends SimpleMeterRegistry {
        @Override
        public void close() {
            get("audit").gauge().value();
            super.close();
        }
    }

    static class FlushingComposite {
        @Bean
        MeterRegistry meters(ObjectProvider<Audit> audits) {
            MeterRegistry meters = new CompositeMeterRegistry().add(new FlushingRegistry());
            meters.gauge("audit", audits.getObject(), audit -> audit.entries.add("read") ? 1 : 0);
            return meters;
        }
    }

    @Test
    void aChildOfTheFactorysCompositeRegistryReadsNoDestroyedBean() {
        start(Audit.class, FlushingComposite.class, FactoryBesideMeters.class, Export.class);
        Audit audit = context.getBean(Audit.class);
        context.close();
        assertEquals(List.of("read", "closed"), audit.entries);
    }

    static class SimpleComposite {
        @Bean
        MeterRegistry meters() {
            return new CompositeMeterRegistry().add(new SimpleMeterRegistry());
        }
    }

    @Test
    void aJobReleasesItsLockIfTheFactorysCompositeRegistryPushesNothing() throws Exception {
        start(OwnExecutor.class, SimpleComposite.class, FactoryBesideMeters.class, Export.class);
        assertExportOutlastsShutdown();
    }

    static class SimpleMeters {
        @Bean
        MeterRegistry meters() {
            return new SimpleMeterRegistry();
        }
    }

    @Test
    void aJobReleasesItsLockIfTheFactorysRegistryPushesNothing() throws Exception {
        start(OwnExecutor.class, SimpleMeters.class, FactoryBesideMeters.class, Export.class);
        assertExportOutlastsShutdown();
    }

    @Test
    void dependingOnTheFactoryCoversAFactorySubclass() throws Exception {
        startWithDependentExecutor(AuditedFactory.class);
        assertExportOutlastsShutdown();
    }

    @Test
    void dependingOnTheFactoryCoversAPushRegistry() throws Exception {
        startWithDependentExecutor(PushedMeters.class, FactoryBesideMeters.class);
        assertExportOutlastsShutdown();
    }

    private void startWithDependentExecutor(Class<?>... factory) {
        context.registerBean(
                "taskExecutor",
                ThreadPoolTaskExecutor.class,
                OwnExecutor::taskExecutor,
                definition -> definition.setDependsOn("factory"));
        context.register(factory);
        start(Audit.class, Export.class);
    }

    static class FactoryThatStopsWork implements DisposableBean {
        @Autowired private Work work;

        @Bean
        LettuceConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port);
        }

        @Override
        public void destroy() {
            work.ended.countDown();
        }
    }

    @Test
    void theFactorysConfigurationStopsATaskBeforeTheExecutorAwaitsIt() throws Exception {
        start(OwnExecutor.class, FactoryThatStopsWork.class, Export.class);
        context.getBean(Export.class).run(work);
        waitUntil("the work starts", () -> work.started.getCount() == 0);
        context.close();
        assertFalse(Thread.interrupted(), "the executor waited until the test's timeout");
    }

    static class FactoryOfItsOwnClass {
        @Bean
        LettuceConnectionFactory factory(@Value("${spring.data.redis.port}") int port) {
            return new LettuceConnectionFactory(ServerProcess.HOST, port);
        }
    }

    @Test
    void aJobReleasesItsLockWithTheApplicationsFactory() throws Exception {
        start(OwnExecutor.class, FactoryOfItsOwnClass.class, Export.class);
        assertExportOutlastsShutdown();
    }

    static class Flusher implements DisposableBean {
        @Autowired private Export export;
        @Autowired private Work work;

        @Override
        public void destroy() throws InterruptedException {
            export.run(work);
            // Spring closes RedisLocks next, which fails an acquisition that is still in flight.
            work.started.await();
        }
    }

    @Test
    void aDestroyMethodCanSubmitALockedJob() throws Exception {
        start(OwnExecutor.class, Export.class, Flusher.class);
        shutdown.start();
        waitUntil("the work starts", () -> work.started.getCount() == 0);
        waitUntil("the executor waits", this::isAwaitingTermination);
        assertReleases("export");
    }

    static class OwnLocks {
        @Bean
        RedisLocks locks(RedisConnectionFactory factory) {
            return new RedisLocks(new SpringConnector(factory));
        }
    }

    static class ExecutorOfThePage {
        @Bean({"applicationTaskExecutor", "taskExecutor"})
        @DependsOn("redisConnectionFactory")
        ThreadPoolTaskExecutor taskExecutor(ThreadPoolTaskExecutorBuilder builder) {
            return builder.build();
        }
    }

    @Test
    void thePagesExecutorCoversTheApplicationsOwnLocks() throws Exception {
        String shown =
                Files.readString(Path.of("SPRING.md"))
                        .split("## Shut down")[1]
                        .split("```(java)?")[1];
        Path source = Path.of("src/test/java/io/github/redislock/SpringShutdownTest.java");
        assertTrue(
                Files.readString(source)
                        .replaceAll("\\s", "")
                        .contains(shown.replaceAll("\\s", "")));
        start(ExecutorOfThePage.class, Export.class, OwnLocks.class);
        assertExportOutlastsShutdown();
    }

    static class OwnConnector {
        @Bean
        @DependsOn("client")
        ThreadPoolTaskExecutor taskExecutor() {
            return OwnExecutor.taskExecutor();
        }

        @Bean
        RedisClient client(@Value("${spring.data.redis.port}") int port) {
            return RedisClient.create("redis://" + ServerProcess.HOST + ":" + port);
        }

        @Bean
        RedisConnector connector(RedisClient client) {
            return new LettuceConnector(client.connect(), client::connectPubSub);
        }
    }

    @Test
    void dependingOnTheClientCoversTheApplicationsOwnConnector() throws Exception {
        start(OwnConnector.class, Export.class);
        assertExportOutlastsShutdown();
    }

    private void assertExportOutlastsShutdown(Runnable... checksDuringTheWait) throws Exception {
        Future<Void> job = context.getBean(Export.class).run(work);
        beginShutdown();
        Stream.of(checksDuringTheWait).forEach(Runnable::run);
        assertReleases("export");
        job.get();
    }

    /** Returns when the shutdown is waiting for the work. */
    private void beginShutdown() throws Exception {
        waitUntil("the work starts", () -> work.started.getCount() == 0);
        shutdown.start();
        waitUntil("the executor waits", this::isAwaitingTermination);
    }

    private boolean isAwaitingTermination() {
        return Stream.of(shutdown.getStackTrace())
                .anyMatch(frame -> frame.getMethodName().equals("awaitTerminationIfNecessary"));
    }

    private void assertReleases(String key) throws Exception {
        assertEquals(":1", server.call("EXISTS " + key));
        work.ended.countDown();
        shutdown.join();
        assertEquals(":0", server.call("EXISTS " + key));
        assertEquals(0, warnings.count("lock \"" + key + "\""));
    }

    private void start(Class<?>... beans) {
        properties.put("spring.data.redis.port", server.port);
        properties.put("spring.data.redis.repositories.enabled", false);
        properties.put("spring.task.execution.shutdown.await-termination", true);
        properties.put(
                "spring.task.execution.shutdown.await-termination-period", PATIENCE_SECONDS + "s");
        context.getEnvironment()
                .getPropertySources()
                .addFirst(new MapPropertySource("test", properties));
        context.registerBean(Work.class, () -> work);
        Stream.of(beans).forEach(context::register);
        context.register(Application.class);
        context.refresh();
    }
}
