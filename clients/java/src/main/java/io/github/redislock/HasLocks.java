package io.github.redislock;

import org.springframework.boot.autoconfigure.condition.AnyNestedCondition;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;

/** Whether a Spring bean can inject {@link RedisLocks} by its type. */
final class HasLocks extends AnyNestedCondition {
    HasLocks() {
        super(ConfigurationPhase.REGISTER_BEAN);
    }

    @ConditionalOnSingleCandidate(RedisLocks.class)
    interface OneCandidate {}

    /** A test's locks take the place of a primary bean only after the conditions are checked. */
    @ConditionalOnBean(name = "io.github.redislock.memoryLocks")
    interface InMemory {}
}
