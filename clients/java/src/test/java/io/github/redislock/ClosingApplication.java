package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.stream.Stream;

/** A Boot application with a server, and an executor that its shutdown waits for. */
final class ClosingApplication {
    final ServerProcess server = new ServerProcess();
    final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
    final Map<String, Object> properties = new HashMap<>();

    private final ThreadPoolTaskExecutor executor = SpringShutdownTest.OwnExecutor.taskExecutor();
    private final Thread shutdown = new Thread(context::close);

    ClosingApplication() throws Exception {
        properties.put("spring.data.redis.port", server.port);
        properties.put("spring.data.redis.repositories.enabled", false);
        context.getEnvironment()
                .getPropertySources()
                .addFirst(new MapPropertySource("test", properties));
        // As the oldest ordinary bean, it is destroyed after the others.
        context.registerBean("taskExecutor", ThreadPoolTaskExecutor.class, () -> executor);
    }

    void start(Class<?>... beans) {
        Stream.of(beans).forEach(context::register);
        context.register(SpringShutdownTest.Application.class);
        context.refresh();
    }

    RedisLocks locks() {
        return context.getBean(RedisLocks.class);
    }

    /** Submits a job that does its work when the executor's destroy method waits for it. */
    <T> Future<T> submit(Thread closing, Callable<T> work) {
        return executor.submit(() -> {
            waitUntil("the executor waits", () -> isAwaitingTermination(closing));
            return work.call();
        });
    }

    /** Closes the context, and does the work while the shutdown waits for it. */
    <T> T duringShutdown(Callable<T> work) throws Exception {
        Future<T> job = submit(shutdown, work);
        shutdown.start();
        shutdown.join();
        return job.get();
    }

    void close() throws InterruptedException {
        shutdown.interrupt();
        shutdown.join();
        context.close();
        server.close();
    }

    private static boolean isAwaitingTermination(Thread thread) {
        return Stream.of(thread.getStackTrace())
                .anyMatch(frame -> frame.getMethodName().equals("awaitTerminationIfNecessary"));
    }
}
