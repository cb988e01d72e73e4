package io.github.redislock.driver;

import io.github.redislock.LettuceConnector;
import io.github.redislock.RedisConnector;
import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.StatefulRedisClusterConnection;
import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import java.nio.ByteBuffer;
import java.util.function.Consumer;
import java.util.function.Supplier;

final class LettuceApplication implements Application {
    private final AbstractRedisClient client;
    private final StatefulConnection<String, String> connection;
    private final Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub;

    LettuceApplication(Settings settings) {
        RedisURI.Builder uri =
                settings.kind().equals("sentinel")
                        ? RedisURI.Builder.sentinel(settings.host(), settings.port(), "main")
                        : RedisURI.Builder.redis(settings.host(), settings.port());
        if (settings.password() != null) {
            uri.withPassword(settings.password().toCharArray());
        }
        uri.withSsl(settings.tls());
        RedisCodec<String, String> codec =
                settings.prefix().isEmpty() ? StringCodec.UTF8 : new PrefixCodec(settings.prefix());
        if (settings.kind().equals("cluster")) {
            RedisClusterClient cluster = RedisClusterClient.create(uri.build());
            client = cluster;
            var clustered = cluster.connect(codec);
            if (settings.readsReplicas()) {
                clustered.setReadFrom(ReadFrom.REPLICA_PREFERRED);
            }
            connection = clustered;
            connectPubSub = cluster::connectPubSub;
        } else {
            RedisClient single = RedisClient.create(uri.build());
            client = single;
            if (settings.readsReplicas()) {
                var replicated = MasterReplica.connect(single, codec, uri.build());
                replicated.setReadFrom(ReadFrom.REPLICA_PREFERRED);
                connection = replicated;
            } else {
                connection = single.connect(codec);
            }
            connectPubSub = single::connectPubSub;
        }
    }

    @Override
    public RedisConnector connector() {
        return new LettuceConnector(connection, connectPubSub);
    }

    @Override
    public void get(String key) {
        if (connection instanceof StatefulRedisClusterConnection<String, String> cluster) {
            cluster.sync().get(key);
        } else {
            ((StatefulRedisConnection<String, String>) connection).sync().get(key);
        }
    }

    @Override
    public void listen(String channel, Consumer<String> handler) {
        StatefulRedisPubSubConnection<String, String> subscriber = connectPubSub.get();
        subscriber.addListener(
                new RedisPubSubAdapter<>() {
                    @Override
                    public void message(String source, String message) {
                        handler.accept(message);
                    }
                });
        subscriber.sync().subscribe(channel);
    }

    @Override
    public void close() {
        client.shutdown();
    }

    /** What Lettuce has for key prefixes. */
    private record PrefixCodec(String prefix) implements RedisCodec<String, String> {
        @Override
        public String decodeKey(ByteBuffer bytes) {
            return StringCodec.UTF8.decodeKey(bytes).substring(prefix.length());
        }

        @Override
        public String decodeValue(ByteBuffer bytes) {
            return StringCodec.UTF8.decodeValue(bytes);
        }

        @Override
        public ByteBuffer encodeKey(String key) {
            return StringCodec.UTF8.encodeKey(prefix + key);
        }

        @Override
        public ByteBuffer encodeValue(String value) {
            return StringCodec.UTF8.encodeValue(value);
        }
    }
}
