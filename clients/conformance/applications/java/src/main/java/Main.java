import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisLocks;
import io.lettuce.core.RedisClient;

class Main {
    public static void main(String[] arguments) {
        var client = RedisClient.create("redis://127.0.0.1:" + System.getenv("PORT"));
        var connector = new LettuceConnector(client.connect(), client::connectPubSub);
        try (var locks = new RedisLocks(connector)) {
            var lock = locks.get("k");
            lock.lock();
            lock.unlock();
        } finally {
            client.shutdown();
        }
    }
}
