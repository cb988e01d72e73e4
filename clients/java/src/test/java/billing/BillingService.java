package billing;

import io.github.redislock.LockException;
import io.github.redislock.LockHandle;
import io.github.redislock.LockOptions;
import io.github.redislock.RedisLocks;
import io.github.redislock.RedisLocksAutoConfiguration;
import io.github.redislock.WithLockAutoConfiguration;
import io.github.redislock.internal.runtime.Log;
import io.micrometer.core.instrument.logging.LoggingMeterRegistry;

import org.apache.commons.logging.LogFactory;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobExecutionContext;
import org.quartz.JobExecutionException;
import org.quartz.Scheduler;
import org.quartz.TriggerBuilder;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.scheduling.quartz.SchedulerFactoryBean;

import java.io.IOException;
import java.time.Duration;
import java.util.Optional;
import java.util.logging.Logger;
import java.util.stream.Stream;

/**
 * A service whose shutdown waits for a Quartz job. Its connection factory depends on the scheduler,
 * and on a registry that pushes. The job reports to the service's log.
 */
@ImportAutoConfiguration(RedisLocksAutoConfiguration.class)
@Configuration(proxyBeanMethods = false)
public class BillingService {
    private static final org.apache.commons.logging.Log LOG = LogFactory.getLog("billing");

    private static ConfigurableApplicationContext context;

    /** Optional, since {@code RedisLocksAutoConfiguration} alone must keep the log too. */
    @ConditionalOnProperty("billing.with-lock")
    @ImportAutoConfiguration(WithLockAutoConfiguration.class)
    @Configuration(proxyBeanMethods = false)
    public static class WithLockSupport {}

    public static class Archive implements AutoCloseable {
        private volatile boolean isOpen = true;

        @Override
        public void close() {
            isOpen = false;
        }
    }

    public static class Billing implements Job {
        @Override
        @SuppressWarnings("PMD.CloseResource") // Spring closes its beans.
        public void execute(JobExecutionContext run) throws JobExecutionException {
            Archive archive = context.getBean(Archive.class);
            RedisLocks locks = context.getBean(RedisLocks.class);
            try {
                LockHandle kept = locks.get("kept").acquire();
                LockHandle lost = locks.get("lost").acquire();
                LOG.info("the job runs");
                while (!isAwaited() || Logger.getLogger("").getHandlers().length > 0) {
                    Thread.sleep(10);
                }
                LOG.info("archive is open: " + archive.isOpen + ", released: " + kept.release());
                locks.forceRelease(locks.inspect("lost").holders().get(0));
                lose(lost);
                // Unlike that of the loss, this warning is certain to come before the exit.
                Log.warnNow("a direct warning", "none");
                System.in.readAllBytes();
            } catch (InterruptedException | IOException failure) {
                throw new JobExecutionException(failure);
            }
        }

        private static void lose(LockHandle lost) {
            try {
                lost.extend(Duration.ofHours(1));
            } catch (LockException.Lost expected) {
                LOG.info("the job has noticed its loss");
            }
        }

        private static boolean isAwaited() {
            return Thread.getAllStackTraces().values().stream()
                    .flatMap(Stream::of)
                    .anyMatch(frame -> frame.toString().contains("SimpleThreadPool.shutdown"));
        }
    }

    @Bean
    Archive archive() {
        return new Archive();
    }

    @Bean
    SchedulerFactoryBean quartz() {
        SchedulerFactoryBean quartz = new SchedulerFactoryBean();
        quartz.setWaitForJobsToCompleteOnShutdown(true);
        return quartz;
    }

    @Bean
    @ConditionalOnProperty("billing.pushes")
    LoggingMeterRegistry meters() {
        return new LoggingMeterRegistry();
    }

    @Bean
    LettuceConnectionFactory factory(
            Environment settings, Scheduler quartz, Optional<LoggingMeterRegistry> meters) {
        return new LettuceConnectionFactory(
                "localhost", settings.getRequiredProperty("billing.port", Integer.class));
    }

    public static void main(String[] arguments) throws Exception {
        context = SpringApplication.run(BillingService.class, arguments);
        if (context.getEnvironment().containsProperty("billing.forgets")) {
            context.getBean(RedisLocks.class)
                    .get("forgotten", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(1)))
                    .lock();
            context.close();
            awaitEndOfThreads("redis-lock-");
            awaitEndOfThreads("lettuce-");
        } else {
            context.getBean(Scheduler.class)
                    .scheduleJob(
                            JobBuilder.newJob(Billing.class).build(),
                            TriggerBuilder.newTrigger().build());
        }
    }

    private static void awaitEndOfThreads(String prefix) throws InterruptedException {
        while (Thread.getAllStackTraces().keySet().stream()
                .anyMatch(thread -> thread.getName().startsWith(prefix))) {
            Thread.sleep(100);
        }
    }
}
