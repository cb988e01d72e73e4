import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisLocks;
import io.lettuce.core.RedisClient;

import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;

/** Runs rounds with the Java libraries. ../workers.py describes the input and the output. */
final class Locks {
    private static Function<String, Lock> open(String name, int port) {
        String url = "redis://127.0.0.1:" + port;
        return switch (name) {
            case "redis-lock" -> {
                RedisClient client = RedisClient.create(url);
                yield new RedisLocks(new LettuceConnector(client.connect(), client::connectPubSub))
                        ::get;
            }
            case "Redisson" -> redisson(url)::getLock;
            case "Redisson fair" -> redisson(url)::getFairLock;
            case "Spring Integration" -> {
                var factory = new LettuceConnectionFactory("127.0.0.1", port);
                factory.start();
                yield new RedisLockRegistry(factory, "registry")::obtain;
            }
            default -> throw new IllegalArgumentException(name);
        };
    }

    private static RedissonClient redisson(String url) {
        Config config = new Config();
        config.useSingleServer().setAddress(url);
        return Redisson.create(config);
    }

    private static final class Round {
        private final int clients;
        private final long hold;
        private final long end;
        private final long deadline;
        private final CountDownLatch running;
        private final AtomicInteger failures = new AtomicInteger();

        Round(String[] fields) {
            clients = Integer.parseInt(fields[3]);
            hold = Long.parseLong(fields[4]);
            end = Long.parseLong(fields[5]);
            deadline = Long.parseLong(fields[6]);
            running = new CountDownLatch(clients);
        }

        String run(Lock lock) throws InterruptedException {
            var compiler = ManagementFactory.getCompilationMXBean();
            long compiled = compiler.getTotalCompilationTime();
            List<List<Long>> times = new ArrayList<>();
            for (int client = 0; client < clients; client++) {
                List<Long> own = Collections.synchronizedList(new ArrayList<>());
                times.add(own);
                new Thread(() -> contend(lock, own)).start();
            }
            running.await(deadline - now(), TimeUnit.MICROSECONDS);
            return "{\"times\": %s, \"failures\": %s, \"jit_ms\": %s}"
                    .formatted(times, failures, compiler.getTotalCompilationTime() - compiled);
        }

        private void contend(Lock lock, List<Long> own) {
            try {
                do {
                    own.add(now());
                    lock.lock();
                    own.add(now());
                    TimeUnit.MICROSECONDS.sleep(hold);
                    own.add(now());
                    lock.unlock();
                } while (now() < end);
            } catch (Throwable error) {
                error.printStackTrace();
                failures.incrementAndGet();
            } finally {
                running.countDown();
            }
        }
    }

    private static long now() {
        return System.nanoTime() / 1000;
    }

    public static void main(String[] arguments) {
        Map<String, Function<String, Lock>> opened = new HashMap<>();
        // The libraries' threads would keep the process alive after main.
        try (var lines = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String[] fields = line.split("\t");
                int port = Integer.parseInt(fields[1]);
                var locks = opened.computeIfAbsent(fields[0] + port, id -> open(fields[0], port));
                System.out.println(new Round(fields).run(locks.apply(fields[2])));
            }
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
