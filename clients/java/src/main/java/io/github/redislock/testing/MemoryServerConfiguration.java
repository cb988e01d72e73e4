package io.github.redislock.testing;

import io.github.redislock.RedisLocks;
import io.github.redislock.ShedLockAutoConfiguration;

import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;

/**
 * Gives a Spring test its {@link RedisLocks} on a {@link MemoryServer}, in place of the
 * application's: {@code @Import(MemoryServerConfiguration.class)}.
 *
 * <p>It is no {@code @Configuration}, so that no component scan finds it. It brings ShedLock's
 * provider along, because test slices leave that out.
 */
@ImportAutoConfiguration(ShedLockAutoConfiguration.class)
public class MemoryServerConfiguration {
    @Bean("io.github.redislock.memoryServer")
    MemoryServer memoryServer() {
        return new MemoryServer();
    }

    @Bean("io.github.redislock.memoryLocks")
    @Primary
    RedisLocks memoryLocks(MemoryServer server) {
        return new RedisLocks(server);
    }
}
