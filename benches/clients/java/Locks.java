import io.github.redislock.JedisConnector;
import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisLocks;
import io.lettuce.core.RedisClient;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.URI;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.concurrent.locks.Lock;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** Locks of Java libraries, as ../python/locks.py has them: {@code Locks WAY URL}. */
final class Locks {
    private static final String KEY = "bench";

    private static Lock open(String way, String url) {
        return switch (way) {
            case "lettuce" -> {
                RedisClient client = RedisClient.create(url);
                yield new RedisLocks(new LettuceConnector(client.connect(), client::connectPubSub)).get(KEY);
            }
            case "jedis" ->
                new RedisLocks(new JedisConnector(redis.clients.jedis.RedisClient.create(url))).get(KEY);
            case "spring" -> {
                URI address = URI.create(url);
                LettuceConnectionFactory factory =
                        new LettuceConnectionFactory(address.getHost(), address.getPort());
                factory.start();
                yield new RedisLockRegistry(factory, "registry").obtain(KEY);
            }
            default -> {
                Config config = new Config();
                config.useSingleServer().setAddress(url);
                RedissonClient redisson = Redisson.create(config);
                yield switch (way) {
                    case "plain" -> redisson.getLock(KEY);
                    case "fair" -> redisson.getFairLock(KEY);
                    case "fenced" -> redisson.getFencedLock(KEY);
                    case "write" -> redisson.getReadWriteLock(KEY).writeLock();
                    default -> throw new IllegalArgumentException(way);
                };
            }
        };
    }

    public static void main(String[] words) throws Exception {
        Lock lock = open(words[0], words[1]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] numbers = line.split(" ");
            int count = Integer.parseInt(numbers[0]);
            if (numbers.length == 2) {
                contend(lock, count, Long.parseLong(numbers[1]));
            }
            long start = System.nanoTime();
            for (int taken = 0; taken < count; taken++) {
                lock.lock();
                lock.unlock();
            }
            System.out.println(System.nanoTime() - start);
        }
        Runtime.getRuntime().halt(0);
    }

    /**
     * Lets waiters take the lock in turns until a time. Prints who and when, for each moment at which one asks for the
     * lock, gets it, asks again, and so on.
     */
    private static void contend(Lock lock, int waiters, long until) throws InterruptedException {
        StringBuffer events = new StringBuffer();
        for (int number = 0; number < waiters; number++) {
            int waiter = number;
            Thread thread = new Thread(() -> {
                while (true) {
                    events.append(waiter + " " + now() + " ");
                    lock.lock();
                    events.append(waiter + " " + now() + " ");
                    lock.unlock();
                }
            });
            thread.setDaemon(true);
            thread.start();
        }
        Thread.sleep(Math.max(0, (until - now()) / 1000));
        PrintStream out = System.out;
        out.println(events);
        out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
