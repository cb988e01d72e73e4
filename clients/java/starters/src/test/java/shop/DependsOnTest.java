package shop;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.redislock.RedisLocks;
import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.task.ThreadPoolTaskExecutorBuilder;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.DependsOn;
import org.springframework.context.annotation.Import;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

import java.util.List;

/** Starts a test slice with the executors that "Shut down" in SPRING.md advises. */
@WebMvcTest
@Import(MemoryServerConfiguration.class)
class DependsOnTest {
    @Autowired List<ThreadPoolTaskExecutor> executors;
    @Autowired RedisLocks locks;
    @Autowired MemoryServer server;

    @Configuration
    static class Application {
        @Bean
        @DependsOn("io.github.redislock.redisLocks")
        ThreadPoolTaskExecutor forWaitingJobs(ThreadPoolTaskExecutorBuilder builder) {
            return builder.build();
        }

        @Bean({"applicationTaskExecutor", "taskExecutor"})
        @DependsOn("redisConnectionFactory")
        ThreadPoolTaskExecutor taskExecutor(ThreadPoolTaskExecutorBuilder builder) {
            return builder.build();
        }
    }

    @Test
    void eachExecutorRunsAJobUnderALockInMemory() throws Exception {
        assertThat(executors).hasSize(2);
        for (ThreadPoolTaskExecutor executor : executors) {
            List<String> held =
                    executor.submit(() -> locks.get("report").call(server::heldKeys)).get();
            assertThat(held).containsExactly("report");
        }
    }
}
