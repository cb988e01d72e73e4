import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.support.locks.DistributedLock;

/** What a fleet member with Redisson or Spring Integration does, told by lines on its input. See ../fleets.py. */
final class Fleet {
    private static final int PORT = Integer.parseInt(System.getenv("REDIS_PORT"));

    /** A library that holds one lock at a time. Its methods return false when somebody else has it. */
    private interface Member {
        boolean tryLock(String key, Duration ttl) throws Exception;

        boolean lock(String key, Duration ttl) throws Exception;

        boolean extend(Duration ttl) throws Exception;

        boolean unlock();
    }

    public static void main(String[] arguments) throws Exception {
        Member member = arguments[0].equals("spring") ? new SpringMember() : new RedissonMember(arguments[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            Duration ttl = Duration.ofMillis(Long.parseLong(words[2]));
            boolean isDone = switch (words[0]) {
                case "try" -> member.tryLock(words[1], ttl);
                case "wait" -> member.lock(words[1], ttl);
                case "extend" -> member.extend(ttl);
                case "release" -> member.unlock();
                default -> throw new IllegalArgumentException(line);
            };
            System.out.println(isDone ? "yes" : "no");
        }
        Runtime.getRuntime().halt(0);
    }

    private static final class SpringMember implements Member {
        private final RedisLockRegistry registry;
        private String key;
        private DistributedLock lock;

        SpringMember() {
            LettuceConnectionFactory factory = new LettuceConnectionFactory("127.0.0.1", PORT);
            factory.start();
            registry = new RedisLockRegistry(factory, "fleet");
        }

        private DistributedLock obtain(String name) {
            // The registry puts its name and a colon before each key.
            key = name.substring("fleet:".length());
            lock = registry.obtain(key);
            return lock;
        }

        @Override
        public boolean tryLock(String name, Duration ttl) throws InterruptedException {
            return obtain(name).tryLock(Duration.ZERO, ttl);
        }

        @Override
        public boolean lock(String name, Duration ttl) {
            obtain(name).lock(ttl);
            return true;
        }

        @Override
        public boolean extend(Duration ttl) {
            registry.renewLock(key, ttl);
            return true;
        }

        @Override
        public boolean unlock() {
            try {
                lock.unlock();
                return true;
            } catch (ConcurrentModificationException lost) {
                return false;
            }
        }
    }

    private static final class RedissonMember implements Member {
        private final String kind;
        private final RedissonClient redisson;
        private RLock lock;
        private int holds;

        RedissonMember(String kind) {
            this.kind = kind;
            Config config = new Config();
            config.useSingleServer().setAddress("redis://127.0.0.1:" + PORT);
            redisson = Redisson.create(config);
        }

        private RLock get(String key) {
            return switch (kind) {
                case "plain" -> redisson.getLock(key);
                case "fair" -> redisson.getFairLock(key);
                case "fenced" -> redisson.getFencedLock(key);
                case "read" -> redisson.getReadWriteLock(key).readLock();
                case "write" -> redisson.getReadWriteLock(key).writeLock();
                default -> throw new IllegalArgumentException(kind);
            };
        }

        @Override
        public boolean tryLock(String key, Duration ttl) throws InterruptedException {
            lock = get(key);
            holds = 0;
            return extend(ttl);
        }

        @Override
        public boolean lock(String key, Duration ttl) throws InterruptedException {
            // A lock of the module is no lock to Redisson, which does not wait for it.
            while (!tryLock(key, ttl)) {
                Thread.sleep(20);
            }
            return true;
        }

        /** Whoever holds the lock has no other way to say how long it lasts but to lock it again. */
        @Override
        public boolean extend(Duration ttl) throws InterruptedException {
            try {
                boolean isLocked = lock.tryLock(0, ttl.toMillis(), TimeUnit.MILLISECONDS);
                holds += isLocked ? 1 : 0;
                return isLocked;
            } catch (RedisException failure) {
                return refusal(failure);
            }
        }

        /** Returns false if the module has the lock, which Redisson tells by an exception only. */
        private static boolean refusal(RedisException failure) {
            if (failure.getMessage().startsWith("WRONGTYPE")) {
                return false;
            }
            throw failure;
        }

        @Override
        public boolean unlock() {
            try {
                for (; holds > 0; holds--) {
                    lock.unlock();
                }
                return true;
            } catch (IllegalMonitorStateException lost) {
                return false;
            } catch (RedisException failure) {
                return refusal(failure);
            }
        }
    }
}
