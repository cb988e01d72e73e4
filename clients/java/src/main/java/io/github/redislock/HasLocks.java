package io.github.redislock;

import org.springframework.boot.autoconfigure.condition.AnyNestedCondition;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;

/** A Spring condition that matches if {@link RedisLocks} can be injected by type. */
final class HasLocks extends AnyNestedCondition {
    HasLocks() {
        super(ConfigurationPhase.REGISTER_BEAN);
    }

    @ConditionalOnSingleCandidate(RedisLocks.class)
    interface OneCandidate {}

    /**
     * Matches in tests with {@code MemoryServerConfiguration}. That class makes its bean the only
     * primary one, but not until Spring has evaluated the conditions.
     */
    @ConditionalOnBean(name = "io.github.redislock.memoryLocks")
    interface InMemory {}
}
