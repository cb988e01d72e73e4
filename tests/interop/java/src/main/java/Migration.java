import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisLocks;
import io.github.redislock.SpringDistributedLockRegistry;
import io.lettuce.core.RedisClient;
import io.lettuce.core.api.sync.RedisCommands;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;

/** The code of docs/reference/migrating.md: programs of each step work at the same time, and no piece of their work is lost. */
final class Migration {
    private static final int PORT = Integer.parseInt(System.getenv("REDIS_PORT"));
    private static final int THREADS = 4;
    private static final int ORDERS = 20;

    private final RedisClient client = RedisClient.create("redis://127.0.0.1:" + PORT);
    private final RedisCommands<String, String> database = client.connect().sync();
    private final RedisLocks locks = new RedisLocks(new LettuceConnector(client.connect(), client::connectPubSub));
    private final RedissonClient redisson;
    private final RedisConnectionFactory connectionFactory;

    private Migration() {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + PORT);
        redisson = Redisson.create(config);
        LettuceConnectionFactory factory = new LettuceConnectionFactory("127.0.0.1", PORT);
        factory.start();
        connectionFactory = factory;
    }

    public static void main(String[] arguments) throws Exception {
        Migration migration = new Migration();
        migration.work("redisson", migration::withRedisson, migration::withBoth);
        migration.work("both", migration::withBoth, migration::withRedisLock);
        migration.work("spring", migration::withRedisLockRegistry, migration::withSpringLockRegistry);
        Runtime.getRuntime().halt(0);
    }

    private void withRedisson(String name) {
        RLock lock = redisson.getLock(name);
        lock.lock();
        try {
            ship(name);
        } finally {
            lock.unlock();
        }
    }

    private void withBoth(String name) {
        RedisLock lock = locks.get("lock:" + name);
        RLock old = redisson.getLock(name);
        lock.lock();
        try {
            old.lock();
            try {
                ship(name);
            } finally {
                old.unlock();
            }
        } finally {
            lock.unlock();
        }
    }

    private void withRedisLock(String name) {
        RedisLock lock = locks.get("lock:" + name);
        lock.lock();
        try {
            ship(name);
        } finally {
            lock.unlock();
        }
    }

    private void withRedisLockRegistry(String name) throws Exception {
        var registry = new RedisLockRegistry(connectionFactory, "orders");
        registry.executeLocked(name, () -> ship(name));
    }

    private void withSpringLockRegistry(String name) throws Exception {
        var registry = new SpringDistributedLockRegistry(locks, "orders");
        registry.executeLocked(name, () -> ship(name));
    }

    /** Loses an order that another thread ships meanwhile. */
    private void ship(String name) {
        String shipped = database.get("shipped:" + name);
        database.set("shipped:" + name, String.valueOf(shipped == null ? 1 : Integer.parseInt(shipped) + 1));
    }

    private interface Worker {
        void ship(String name) throws Exception;
    }

    private void work(String name, Worker... workers) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        List<Future<?>> shipments = new ArrayList<>();
        for (int number = 0; number < THREADS; number++) {
            Worker worker = workers[number % workers.length];
            shipments.add(threads.submit(() -> {
                for (int order = 0; order < ORDERS; order++) {
                    worker.ship(name);
                }
                return null;
            }));
        }
        for (Future<?> shipment : shipments) {
            shipment.get();
        }
        String shipped = database.getdel("shipped:" + name);
        if (!shipped.equals(String.valueOf(THREADS * ORDERS))) {
            throw new AssertionError(name + ": " + shipped);
        }
    }
}
