import io.github.redislock.JedisConnector;
import io.github.redislock.LettuceConnector;
import io.github.redislock.LockOptions;
import io.github.redislock.RedisLocks;
import io.lettuce.core.RedisClient;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.IntegerOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;

import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.commands.ProtocolCommand;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;

/** Runs rounds with the Java libraries. ../workers.py describes the input and the output. */
final class Locks {
    private static final LockOptions OVER_QUORUM =
            LockOptions.DEFAULT.withTtl(Duration.ofSeconds(6));
    private static final AtomicLong REQUEST_IDS = new AtomicLong(1_000_000_000_000_000_000L);

    private interface Library {
        /** Acquires the key, and returns its release. */
        Runnable acquire(String key);
    }

    // Lettuce deprecates name(), which every enum has.
    @SuppressWarnings("deprecation")
    private enum Command implements ProtocolKeyword, ProtocolCommand {
        ACQUIRE,
        RELEASE;

        private final byte[] bytes = ("LOCK." + name()).getBytes(StandardCharsets.US_ASCII);

        @Override
        public byte[] getBytes() {
            return bytes;
        }

        @Override
        public byte[] getRaw() {
            return bytes;
        }
    }

    private interface Sender {
        long send(Command command, String... arguments);
    }

    private static Library open(String name, int port) {
        String url = "redis://127.0.0.1:" + port;
        return switch (name) {
            case "redis-lock" -> of(new RedisLocks(lettuce(url))::get);
            case "redis-lock (Jedis)" -> of(new RedisLocks(new JedisConnector(jedis(url)))::get);
            case "quorum" -> quorum(RedisLocks.quorum(List.of(lettuce(url))));
            case "quorum (Jedis)" ->
                    quorum(RedisLocks.quorum(List.of(new JedisConnector(jedis(url)))));
            case "bare-commands" -> bare(lettuceSender(url));
            case "bare-commands (Jedis)" -> bare(jedisSender(url));
            case "Redisson" -> of(redisson(url)::getLock);
            case "Redisson fair" -> of(redisson(url)::getFairLock);
            case "Spring Integration" -> {
                var factory = new LettuceConnectionFactory("127.0.0.1", port);
                factory.start();
                yield of(new RedisLockRegistry(factory, "registry")::obtain);
            }
            case "Spring Integration (Jedis)" -> {
                var server = new RedisStandaloneConfiguration("127.0.0.1", port);
                var factory = new JedisConnectionFactory(server);
                factory.start();
                yield of(new RedisLockRegistry(factory, "registry")::obtain);
            }
            default -> throw new IllegalArgumentException(name);
        };
    }

    private static Library of(Function<String, Lock> locks) {
        return key -> {
            Lock lock = locks.apply(key);
            lock.lock();
            return lock::unlock;
        };
    }

    private static Library quorum(RedisLocks locks) {
        return of(key -> locks.get(key, OVER_QUORUM));
    }

    private static Library bare(Sender sender) {
        return key -> {
            String id = "1000000000000" + REQUEST_IDS.incrementAndGet();
            long token = sender.send(Command.ACQUIRE, key, id, "30000", "REQID", id);
            return () -> {
                if (sender.send(Command.RELEASE, key, id, "TOKEN", Long.toString(token)) != 1) {
                    throw new IllegalStateException("the lock was lost");
                }
            };
        };
    }

    private static LettuceConnector lettuce(String url) {
        RedisClient client = RedisClient.create(url);
        return new LettuceConnector(client.connect(), client::connectPubSub);
    }

    private static Sender lettuceSender(String url) {
        var commands = RedisClient.create(url).connect().sync();
        return (command, arguments) ->
                commands.dispatch(
                        command,
                        new IntegerOutput<>(StringCodec.UTF8),
                        new CommandArgs<>(StringCodec.UTF8).addValues(arguments));
    }

    private static UnifiedJedis jedis(String url) {
        return redis.clients.jedis.RedisClient.create(url);
    }

    private static Sender jedisSender(String url) {
        UnifiedJedis jedis = jedis(url);
        return (command, arguments) ->
                (Long)
                        jedis.executeCommand(
                                new CommandArguments(command).addObjects((Object[]) arguments));
    }

    private static RedissonClient redisson(String url) {
        Config config = new Config();
        config.useSingleServer().setAddress(url);
        return Redisson.create(config);
    }

    private static final class Round {
        private final String key;
        private final int clients;
        private final long hold;
        private final long end;
        private final long deadline;
        private final CountDownLatch started = new CountDownLatch(1);
        private final CountDownLatch running;
        private final AtomicInteger failures = new AtomicInteger();

        Round(String[] fields) {
            key = fields[2];
            clients = Integer.parseInt(fields[3]);
            hold = Long.parseLong(fields[4]);
            end = Long.parseLong(fields[5]);
            deadline = Long.parseLong(fields[6]);
            running = new CountDownLatch(clients);
        }

        String run(Library library) throws InterruptedException {
            var compiler = ManagementFactory.getCompilationMXBean();
            long compiled = compiler.getTotalCompilationTime();
            List<List<Long>> times = new ArrayList<>();
            for (int client = 0; client < clients; client++) {
                List<Long> own = Collections.synchronizedList(new ArrayList<>());
                times.add(own);
                String ownKey = key.replace("#", Integer.toString(client));
                new Thread(() -> contend(library, ownKey, own)).start();
            }
            started.countDown();
            running.await(deadline - now(), TimeUnit.MICROSECONDS);
            return "{\"times\": %s, \"failures\": %s, \"jit_ms\": %s}"
                    .formatted(times, failures, compiler.getTotalCompilationTime() - compiled);
        }

        private void contend(Library library, String ownKey, List<Long> own) {
            try {
                started.await();
                do {
                    own.add(now());
                    Runnable release = library.acquire(ownKey);
                    own.add(now());
                    TimeUnit.MICROSECONDS.sleep(hold);
                    own.add(now());
                    release.run();
                } while (now() < end);
            } catch (Throwable error) {
                if (failures.incrementAndGet() == 1) {
                    error.printStackTrace();
                }
            } finally {
                running.countDown();
            }
        }
    }

    private static long now() {
        return System.nanoTime() / 1000;
    }

    public static void main(String[] arguments) {
        Map<String, Library> opened = new HashMap<>();
        // The libraries' threads would keep the process alive after main.
        try (var lines = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String[] fields = line.split("\t");
                int port = Integer.parseInt(fields[1]);
                var library = opened.computeIfAbsent(fields[0] + port, id -> open(fields[0], port));
                System.out.println(new Round(fields).run(library));
            }
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
