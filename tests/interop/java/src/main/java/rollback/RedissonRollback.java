package rollback;

import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisLocks;
import io.lettuce.core.RedisClient;

import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongConsumer;

/**
 * Follows docs/reference/migrating.md from Redisson's fenced lock to ours and back, and shows that
 * each step of the rollback is needed.
 */
final class RedissonRollback {
    private static final int ORDERS = 20;

    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final RedisLocks locks;
    private final RedissonClient redisson;

    /** One release of the application, which passes its fencing token to the work. */
    private interface Program {
        void run(String name, LongConsumer work);
    }

    private RedissonRollback(String url) {
        RedisClient client = RedisClient.create(url);
        locks = new RedisLocks(new LettuceConnector(client.connect(), client::connectPubSub));
        Config config = new Config();
        config.useSingleServer().setAddress(url);
        redisson = Redisson.create(config);
    }

    public static void main(String[] arguments) throws Exception {
        // The threads of the Redis clients would keep the process alive after a failure.
        Thread.currentThread()
                .setUncaughtExceptionHandler((thread, failure) -> {
                    failure.printStackTrace(System.err);
                    Runtime.getRuntime().halt(1);
                });
        RedissonRollback test =
                new RedissonRollback("redis://127.0.0.1:" + System.getenv("REDIS_PORT"));
        for (String name : List.of("rollback", "{shop}:rollback")) {
            test.everyStepThereAndBackHasOneHolderAndRisingTokens(name);
            test.anIdleNameGetsLowTokensUntilItsCounterIsRaised(name);
            test.goingStraightBackGivesASecondHolder(name);
        }
        test.redisson.getKeys().deleteByPattern("redisson_lock_token:*rollback*");
        Runtime.getRuntime().halt(0);
    }

    private void everyStepThereAndBackHasOneHolderAndRisingTokens(String name) throws Exception {
        AtomicLong fence = new AtomicLong();
        runTogether(name, fence, this::withRedisson, this::withBoth);
        runTogether(name, fence, this::withBoth, this::withRedisLock);
        runTogether(name, fence, this::withRedisLock, this::withRedisLock);
        runTogether(name, fence, this::withRedisLock, this::withBoth);
        withBoth(name, token -> {});
        runTogether(name, fence, this::withBoth, this::withRedisson);
        runTogether(name, fence, this::withRedisson, this::withRedisson);
    }

    private void anIdleNameGetsLowTokensUntilItsCounterIsRaised(String name) {
        AtomicLong fence = new AtomicLong();
        withRedisLock(name, fence::set);
        withRedisson(name, token -> check(token < fence.get(), "the counter needs no raising"));
        withBoth(name, token -> {});
        withRedisson(name, token -> check(token > fence.get(), "the counter was not raised"));
    }

    private void goingStraightBackGivesASecondHolder(String name) {
        RFencedLock old = redisson.getFencedLock(name);
        withRedisLock(name, token -> check(old.tryLock(), "step 2 keeps Redisson out"));
        old.unlock();
    }

    private void withRedisson(String name, LongConsumer work) {
        RFencedLock old = redisson.getFencedLock(name);
        long token = old.lockAndGetToken();
        try {
            work.accept(token);
        } finally {
            old.unlock();
        }
    }

    private void withBoth(String name, LongConsumer work) {
        RedisLock lock = locks.get("lock:" + name);
        RFencedLock old = redisson.getFencedLock(name);
        lock.lock();
        try {
            old.lock();
            try {
                work.accept(
                        name.contains("{") ? raiseTagged(name, lock, old) : raise(name, lock, old));
            } finally {
                old.unlock();
            }
        } finally {
            lock.unlock();
        }
    }

    private long raise(String name, RedisLock lock, RFencedLock old) {
        long token = Math.max(lock.token(), old.getToken());
        redisson.getAtomicLong("redisson_lock_token:{" + name + "}").set(token);
        return token;
    }

    private long raiseTagged(String name, RedisLock lock, RFencedLock old) {
        long token = Math.max(lock.token(), old.getToken());
        redisson.getAtomicLong("redisson_lock_token:" + name).set(token);
        return token;
    }

    private void withRedisLock(String name, LongConsumer work) {
        RedisLock lock = locks.get("lock:" + name);
        lock.lock();
        try {
            work.accept(lock.token());
        } finally {
            lock.unlock();
        }
    }

    private void runTogether(String name, AtomicLong fence, Program first, Program second)
            throws Exception {
        List<Callable<Void>> instances = new ArrayList<>();
        for (Program program : List.of(first, second, first, second)) {
            instances.add(() -> {
                for (int order = 0; order < ORDERS; order++) {
                    program.run(name, token -> write(fence, token));
                }
                return null;
            });
        }
        for (Future<Void> instance : threads.invokeAll(instances, 2, TimeUnit.MINUTES)) {
            instance.get();
        }
    }

    private void write(AtomicLong fence, long token) {
        long previous = fence.getAndSet(token);
        check(token > previous, "the token " + token + " follows " + previous);
        // This round trip gives a second holder the time to write.
        redisson.getKeys().count();
        check(fence.get() == token, "the lock has a second holder");
    }

    private static void check(boolean isRight, String fault) {
        if (!isRight) {
            throw new AssertionError(fault);
        }
    }
}
