package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.event.EventListener;
import org.springframework.integration.annotation.ServiceActivator;
import org.springframework.integration.config.EnableIntegration;
import org.springframework.messaging.MessageChannel;
import org.springframework.messaging.support.GenericMessage;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor;
import org.springframework.scheduling.annotation.Schedules;

import unscanned.HasConflictingAliases;

import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;

/**
 * Tests that a circular reference causes a warning exactly if Spring calls an annotated method
 * without its lock. Runs with every tested version of Spring.
 */
@Timeout(120)
class WithLockCycleTest {
    private static final long HOUR = 3_600_000;

    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();
    private final Warnings warnings = new Warnings().only();
    private final Calls calls = new Calls();

    /** Records for each call whether it held the lock. */
    static final class Calls {
        private final MemoryServer server = new MemoryServer();
        private final List<Boolean> heldLock = new ArrayList<>();

        void add() {
            heldLock.add(server.heldKeys().contains("k"));
        }
    }

    static class Job {
        @Autowired Calls calls;
    }

    @EnableScheduling
    static class Scheduling {}

    static class InjectsItself extends Job {
        @Autowired InjectsItself self;

        @Scheduled(initialDelay = HOUR, fixedDelay = HOUR)
        @WithLock("k")
        public void run() {
            calls.add();
        }
    }

    static class HasTwoSchedules extends Job {
        @Autowired HasTwoSchedules self;

        @Schedules({@Scheduled(cron = "-"), @Scheduled(initialDelay = HOUR, fixedDelay = HOUR)})
        @WithLock("k")
        public void run() {
            calls.add();
        }
    }

    @Retention(RetentionPolicy.RUNTIME)
    @Scheduled(initialDelay = HOUR, fixedDelay = HOUR)
    @WithLock("k")
    @interface HourlyJob {}

    static class HasComposedAnnotation extends Job {
        @Autowired HasComposedAnnotation self;

        @HourlyJob
        public void run() {
            calls.add();
        }
    }

    static class InjectsItselfLazily extends Job {
        @Autowired @Lazy InjectsItselfLazily self;

        @HourlyJob
        public void run() {
            calls.add();
        }
    }

    static class CallsItsProxy extends Job {
        @Autowired CallsItsProxy self;

        @Scheduled(initialDelay = HOUR, fixedDelay = HOUR)
        public void trigger() {
            self.run();
        }

        @WithLock("k")
        public void run() {
            calls.add();
        }
    }

    static class Billing extends Job {
        @Autowired Partner partner;

        @HourlyJob
        public void run() {
            calls.add();
        }
    }

    interface Partner {}

    static class EagerPartner implements Partner {
        @Autowired Billing billing;
    }

    static class LazyPartner implements Partner {
        @Autowired @Lazy Billing billing;
    }

    @AfterEach
    void close() {
        context.close();
        warnings.close();
    }

    @ParameterizedTest
    @ValueSource(
            classes = {InjectsItself.class, HasTwoSchedules.class, HasComposedAnnotation.class})
    void aScheduledJobThatInjectsItselfIsWarnedOf(Class<?> job) {
        start(Scheduling.class, job);
        assertFalse(scheduledJobHoldsLock());
        assertEquals(
                1, warnings.count(job.getName() + ".run: its bean is in a circular reference"));
    }

    @ParameterizedTest
    @ValueSource(classes = {InjectsItselfLazily.class, CallsItsProxy.class})
    void aScheduledJobThatHoldsItsLockIsNotWarnedOf(Class<?> job) {
        start(Scheduling.class, job);
        assertTrue(scheduledJobHoldsLock());
        assertEquals(0, warnings.count("@WithLock"));
    }

    @Test
    void theFirstBeanOfACycleIsWarnedOf() {
        start(Scheduling.class, Billing.class, EagerPartner.class);
        assertFalse(scheduledJobHoldsLock());
        String name = context.getBeanNamesForType(Billing.class)[0];
        assertEquals(1, warnings.count("add @Lazy wherever the bean " + name + " is injected"));
    }

    @Test
    void theSecondBeanOfACycleHoldsItsLock() {
        start(Scheduling.class, EagerPartner.class, Billing.class);
        assertTrue(scheduledJobHoldsLock());
        assertEquals(0, warnings.count("@WithLock"));
    }

    @Test
    void aLazyInjectionCuresACycleOfTwoBeans() {
        start(Scheduling.class, Billing.class, LazyPartner.class);
        assertTrue(scheduledJobHoldsLock());
        assertEquals(0, warnings.count("@WithLock"));
    }

    @Test
    void aLazyBeanIsWarnedOfWhenItIsCreated() {
        context.registerBean(InjectsItself.class, definition -> definition.setLazyInit(true));
        start(Scheduling.class);
        assertEquals(0, warnings.count("@WithLock"));
        context.getBean(InjectsItself.class);
        assertEquals(1, warnings.count("circular reference"));
    }

    @Test
    void nothingIsWarnedOfWithoutScheduling() {
        start(InjectsItself.class);
        assertEquals(0, warnings.count("@WithLock"));
    }

    static class SwitchedOff extends Job {
        @Autowired SwitchedOff self;

        @Scheduled(cron = "${billing.cron:-}")
        @WithLock("k")
        public void run() {
            calls.add();
        }
    }

    @Test
    void aDisabledCronJobIsNotWarnedOf() {
        start(Scheduling.class, SwitchedOff.class);
        assertEquals(0, warnings.count("@WithLock"));
    }

    @SuppressWarnings("serial")
    static class Sale extends ApplicationEvent {
        Sale() {
            super("shop");
        }
    }

    static class HasEventListener extends Job {
        @Autowired HasEventListener self;

        @EventListener
        @WithLock("k")
        public void onSale(Sale sale) {
            calls.add();
        }
    }

    @Test
    void anEventListenerHoldsItsLockAndIsNotWarnedOf() {
        start(Scheduling.class, HasEventListener.class);
        context.publishEvent(new Sale());
        assertEquals(List.of(true), calls.heldLock);
        assertEquals(0, warnings.count("@WithLock"));
    }

    static class IsApplicationListener extends Job implements ApplicationListener<Sale> {
        @Autowired IsApplicationListener self;

        @Override
        @WithLock("k")
        public void onApplicationEvent(Sale sale) {
            calls.add();
        }
    }

    @Test
    void anApplicationListenerIsWarnedOfOnlyIfItMissesItsLock() {
        start(IsApplicationListener.class);
        context.publishEvent(new Sale());
        assertTrue(calls.heldLock.contains(true));
        assertEquals(calls.heldLock.contains(false) ? 1 : 0, warnings.count("circular reference"));
    }

    @EnableIntegration
    static class Integration {}

    static class HasServiceActivator extends Job {
        @Autowired HasServiceActivator self;

        @ServiceActivator(inputChannel = "sales")
        @WithLock("k")
        public void onSale(String sale) {
            calls.add();
        }
    }

    @Test
    void aServiceActivatorIsWarnedOf() {
        start(Integration.class, HasServiceActivator.class);
        context.getBean("sales", MessageChannel.class).send(new GenericMessage<>("ticket"));
        assertEquals(List.of(false), calls.heldLock);
        assertEquals(1, warnings.count("circular reference"));
    }

    @Test
    void aServiceActivatorIsNotWarnedOfWithoutSpringIntegration() {
        start(HasServiceActivator.class);
        assertEquals(0, warnings.count("@WithLock"));
    }

    @Test
    void anotherAnnotationMayBeMalformed() {
        context.registerBean(
                HasConflictingAliases.class, definition -> definition.setLazyInit(true));
        context.getBeanFactory()
                .addBeanPostProcessor(
                        new BeanPostProcessor() {
                            @Override
                            public Object postProcessBeforeInitialization(
                                    Object bean, String name) {
                                if (bean instanceof HasConflictingAliases) {
                                    // A request during its creation puts the bean in a cycle.
                                    context.getBean(name);
                                }
                                return bean;
                            }
                        });
        start(Job.class);
        assertEquals(Set.of("account"), context.getBean(HasConflictingAliases.class).work());
    }

    /** Runs the task that the scheduler would run. */
    private boolean scheduledJobHoldsLock() {
        context.getBean(ScheduledAnnotationBeanPostProcessor.class)
                .getScheduledTasks()
                .forEach(task -> task.getTask().getRunnable().run());
        assertEquals(1, calls.heldLock.size());
        return calls.heldLock.get(0);
    }

    private void start(Class<?>... beans) {
        context.registerBean(Calls.class, () -> calls);
        context.registerBean(RedisLocks.class, () -> new RedisLocks(calls.server));
        context.register(WithLockAutoConfiguration.class);
        context.register(beans);
        context.refresh();
    }
}
