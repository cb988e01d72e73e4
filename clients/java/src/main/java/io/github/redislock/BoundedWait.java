package io.github.redislock;

import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.lease.Grant;

import java.util.Optional;

/** One call's interruptible wait, which remembers why its lock stayed busy. */
final class BoundedWait implements RedisLock.Waiting<InterruptedException> {
    private Throwable quietRefusal;

    @Override
    public Optional<Grant> await(Acquisition acquisition) throws InterruptedException {
        Optional<Grant> grant = acquisition.awaitInterruptibly();
        quietRefusal = acquisition.quietRefusal();
        return grant;
    }

    LockException.Busy busy(String name) {
        return new LockException.Busy(name, quietRefusal);
    }
}
