package io.github.redislock.driver;

import io.github.redislock.RedisConnector;

import java.util.function.Consumer;

/**
 * A Redis client as an application makes and uses it. The same classes run with every version of
 * the table.
 */
public interface Application extends AutoCloseable {
    static Application open(String client, Settings settings) {
        if (client.startsWith("spring")) {
            return new SpringApplication(client, settings);
        }
        return client.startsWith("jedis")
                ? new JedisApplication(settings)
                : new LettuceApplication(settings);
    }

    RedisConnector connector();

    void get(String key);

    default void blpop(String key) {
        throw new UnsupportedOperationException("this client has no pool");
    }

    /** May block while it listens. */
    void listen(String channel, Consumer<String> handler);

    @Override
    void close();
}
