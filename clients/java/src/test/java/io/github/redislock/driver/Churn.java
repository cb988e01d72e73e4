package io.github.redislock.driver;

import io.github.redislock.LockOptions;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisLocks;

import org.json.JSONObject;

import java.time.Duration;
import java.util.List;
import java.util.Random;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** Runs the {@code churn} request: one caller that locks repeatedly, in randomly chosen ways. */
final class Churn {
    private static final Duration TTL = Duration.ofSeconds(30);

    private final RedisLocks locks;
    private final JSONObject request;
    private long lastToken;

    Churn(RedisLocks locks, JSONObject request) {
        this.locks = locks;
        this.request = request;
    }

    /** Runs the loop, and returns how many rounds it completed. */
    int run() {
        Random random = new Random(request.getLong("seed"));
        List<Object> does = request.getJSONArray("does").toList();
        String key = request.getString("key");
        RedisLock extended = does.contains("extend") ? take(key + ":long") : null;
        long pause = TimeUnit.MILLISECONDS.toNanos(request.getLong("pause"));
        long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(request.getLong("ms"));
        int rounds = 0;
        do {
            switch ((String) does.get(random.nextInt(does.size()))) {
                case "try" ->
                        require(
                                !lockOf(request.getString("busy")).tryLock(),
                                "a held lock was granted");
                case "take" -> takeAndRelease(key);
                default -> extended.extend(TTL);
            }
            LockSupport.parkNanos(random.nextLong(pause + 1));
            rounds++;
        } while (System.nanoTime() - end < 0);
        if (extended != null) {
            extended.unlock();
        }
        return rounds;
    }

    private void takeAndRelease(String key) {
        RedisLock lock = take(key);
        require(lock.token() > lastToken, "the token " + lock.token() + " follows " + lastToken);
        lastToken = lock.token();
        lock.unlock();
    }

    private RedisLock take(String key) {
        RedisLock lock = lockOf(key);
        require(lock.tryLock(), key + " is free, but was busy");
        return lock;
    }

    private RedisLock lockOf(String key) {
        return locks.get(key, LockOptions.DEFAULT.withTtl(TTL))
                .withFailoverTimeout(Duration.ofSeconds(20));
    }

    private static void require(boolean isSo, String otherwise) {
        if (!isSo) {
            throw new IllegalStateException(otherwise);
        }
    }
}
