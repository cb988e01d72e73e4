package unscanned;

import io.github.redislock.CurrentLock;
import io.github.redislock.WithLock;

import org.springframework.cache.annotation.Cacheable;

import java.util.Set;

/** Has a package of its own, because Spring's class path scan fails on conflicting aliases. */
public class HasConflictingAliases {
    @WithLock("account")
    @Cacheable(value = "a", cacheNames = "b")
    public Set<String> work() {
        return CurrentLock.tokens().keySet();
    }
}
