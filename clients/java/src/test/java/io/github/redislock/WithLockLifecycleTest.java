package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.management.ThreadMXBean;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Scope;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.context.event.EventListener;
import org.springframework.core.NestedExceptionUtils;

import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/**
 * Tests {@code @WithLock} on init and destroy methods. Runs with every tested version of Spring.
 */
@Timeout(120)
class WithLockLifecycleTest {
    private static final String FAULT = "Spring calls an init or destroy method";
    private static final List<String> LOCKED = List.of("import");

    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();
    private final Runs runs = new Runs();

    /** Records the keys that are locked during each run. */
    static class Runs {
        final List<List<String>> keys = new ArrayList<>();
        @Autowired MemoryServer server;

        void add() {
            keys.add(server.heldKeys());
        }
    }

    static class Importer {
        @Autowired Runs runs;

        @WithLock("import")
        public void load() {
            runs.add();
        }
    }

    static class Initializes implements InitializingBean {
        @Autowired Runs runs;

        @Override
        @WithLock("import")
        public void afterPropertiesSet() {
            runs.add();
        }
    }

    static class Disposes implements DisposableBean {
        @Autowired Runs runs;

        @Override
        @WithLock("import")
        public void destroy() {
            runs.add();
        }
    }

    static class NamesAnInitMethod {
        @Bean(initMethod = "load")
        Importer importer() {
            return new Importer();
        }
    }

    static class NamesALazyInitMethod {
        @Bean(initMethod = "load")
        @Lazy
        Importer importer() {
            return new Importer();
        }
    }

    static class NamesADestroyMethod {
        @Bean(destroyMethod = "load")
        Importer importer() {
            return new Importer();
        }
    }

    static class CallsAnotherBean implements InitializingBean, DisposableBean {
        @Autowired Importer importer;

        @Override
        public void afterPropertiesSet() {
            importer.load();
        }

        @Override
        public void destroy() {
            importer.load();
        }
    }

    static class Listens {
        @Autowired Runs runs;

        @EventListener(ContextRefreshedEvent.class)
        @WithLock("import")
        public void load() {
            runs.add();
        }
    }

    @Scope("prototype")
    static class DisposablePrototype extends Disposes {}

    static class Factory implements FactoryBean<Disposes> {
        @Autowired Runs runs;

        @Override
        public Disposes getObject() {
            Disposes product = new Disposes();
            product.runs = runs;
            return product;
        }

        @Override
        public Class<?> getObjectType() {
            return Disposes.class;
        }
    }

    static class Closes {
        @Autowired Runs runs;

        @WithLock("import")
        public void close() {
            runs.add();
        }
    }

    /** It inherits many methods, and none has an annotation. */
    @Scope("prototype")
    @SuppressWarnings("serial")
    static class Form extends ArrayList<String> {}

    @AfterEach
    void close() {
        context.close();
    }

    @Test
    void aCallbackOfInitializingBeanIsRefused() {
        assertRefused(Initializes.class, "Initializes.afterPropertiesSet", "@EventListener(");
    }

    @ParameterizedTest
    @ValueSource(classes = {NamesAnInitMethod.class, NamesALazyInitMethod.class})
    void anInitMethodIsRefused(Class<?> type) {
        assertRefused(type, "Importer.load", "@EventListener(ContextRefreshedEvent.class)");
    }

    @Test
    void aCallbackOfDisposableBeanIsRefused() {
        assertRefused(Disposes.class, "Disposes.destroy", "an annotated method of another bean");
    }

    @Test
    void aDestroyMethodIsRefused() {
        assertRefused(
                NamesADestroyMethod.class, "Importer.load", "an annotated method of another bean");
    }

    @Test
    void initAndDestroyMethodsLockThroughAnotherBean() {
        start(CallsAnotherBean.class, Importer.class);
        context.close();
        assertEquals(List.of(LOCKED, LOCKED), runs.keys);
    }

    @Test
    void anEventListenerLocksAtTheStart() {
        start(Listens.class);
        assertEquals(List.of(LOCKED), runs.keys);
    }

    @ParameterizedTest
    @ValueSource(classes = {DisposablePrototype.class, Factory.class})
    void aDestroyMethodThatOnlyTheApplicationCallsLocks(Class<?> type) {
        start(type);
        context.getBean(Disposes.class).destroy();
        context.close();
        assertEquals(List.of(LOCKED), runs.keys);
    }

    /** AOT processing names the method that Spring has inferred. */
    @Test
    void aDestroyMethodThatMayBeInferredGetsAWarning() {
        context.registerBean(Closes.class, bean -> bean.setDestroyMethodName("close"));
        try (Warnings warnings = new Warnings()) {
            start();
            assertEquals(1, warnings.count("Closes.close: " + FAULT));
        }
    }

    @Test
    void aPrototypeWithoutTheAnnotationKeepsItsCost() {
        assertUsualCost(each -> each.getBean(Form.class));
    }

    /** Spring makes a definition for each such object, as for each run of a Quartz job. */
    @Test
    void anAutowiredObjectWithoutTheAnnotationKeepsItsCost() {
        assertUsualCost(each -> each.getAutowireCapableBeanFactory().createBean(Form.class));
    }

    private void assertUsualCost(Consumer<ApplicationContext> create) {
        start(Form.class);
        try (AnnotationConfigApplicationContext bare =
                new AnnotationConfigApplicationContext(Form.class)) {
            long without = allocatedBytes(() -> create.accept(bare));
            long with = allocatedBytes(() -> create.accept(context));
            assertTrue(with <= 2 * without, with + " bytes, and without the library " + without);
        }
    }

    private static long allocatedBytes(Runnable work) {
        ThreadMXBean threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
        // The first call fills the caches.
        work.run();
        long before = threads.getCurrentThreadAllocatedBytes();
        for (int round = 0; round < 100; round++) {
            work.run();
        }
        return threads.getCurrentThreadAllocatedBytes() - before;
    }

    private void start(Class<?>... types) {
        context.registerBean(Runs.class, () -> runs);
        context.register(MemoryServerConfiguration.class);
        List.of(types).forEach(context::register);
        context.refresh();
    }

    private void assertRefused(Class<?> type, String method, String remedy) {
        Throwable failure = assertThrows(RuntimeException.class, () -> start(type));
        String message = NestedExceptionUtils.getMostSpecificCause(failure).getMessage();
        assertTrue(message.contains(method + ": " + FAULT) && message.contains(remedy), message);
        assertEquals(List.of(), runs.keys);
    }
}
