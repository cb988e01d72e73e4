package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Dialer;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;

import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.args.Rawable;
import redis.clients.jedis.commands.ProtocolCommand;
import redis.clients.jedis.exceptions.JedisClusterOperationException;
import redis.clients.jedis.exceptions.JedisConnectionException;
import redis.clients.jedis.params.SetParams;

import java.nio.charset.StandardCharsets;
import java.util.Iterator;
import java.util.function.Function;

/** Builds commands in a way that links with Jedis 5 and later. */
public record JedisCommands(Function<String, byte[]> keyEncoder) {
    static JedisCommands withKeysOf(UnifiedJedis jedis) {
        return new JedisCommands(key -> actualKey(jedis, key));
    }

    static CommandArguments named(String command) {
        ProtocolCommand name = () -> command.getBytes(StandardCharsets.US_ASCII);
        return new CommandArguments(name);
    }

    public static boolean isUnanswered(Throwable failure) {
        return failure instanceof JedisConnectionException
                || failure instanceof JedisClusterOperationException;
    }

    /** Adds what Jedis leaves out when it cannot connect. */
    public static RuntimeException explainConnectFailure(Exception failure) {
        if (!(failure instanceof JedisConnectionException broken)) {
            return failure instanceof RuntimeException unchecked
                    ? unchecked
                    : new JedisConnectionException(failure);
        }
        Throwable[] reasons = broken.getSuppressed();
        if (broken.getCause() == null && reasons.length > 0) {
            // Jedis keeps "connection refused" out of the chain of causes.
            return new JedisConnectionException(broken.getMessage(), reasons[0]);
        }
        return JedisLink.isTimeout(broken)
                ? new JedisConnectionException(Dialer.STALLED, broken)
                : broken;
    }

    public Key encode(String name) {
        return new Key(name, keyEncoder.apply(name));
    }

    CommandArguments build(Request request) {
        return named(request.command())
                .key(request.key().encoded())
                .addObjects(request.encodeAfterKey());
    }

    /**
     * Returns the key as the client sends it. Jedis applies its {@code
     * CommandKeyArgumentPreProcessor} only to commands that it knows, so this starts to build one,
     * and stops before it is sent.
     */
    private static byte[] actualKey(UnifiedJedis jedis, String key) {
        try {
            jedis.set(key, "", new KeyReader());
            throw new IllegalStateException("SET was sent without its parameters");
        } catch (ActualKey found) {
            return found.key;
        }
    }

    private static final class KeyReader extends SetParams {
        @Override
        public void addParams(CommandArguments arguments) {
            Iterator<Rawable> commandAndKey = arguments.iterator();
            commandAndKey.next();
            throw new ActualKey(commandAndKey.next().getRaw());
        }
    }

    private static final class ActualKey extends RuntimeException {
        private static final long serialVersionUID = 1;
        final byte[] key;

        ActualKey(byte[] key) {
            super(null, null, false, false);
            this.key = key;
        }
    }
}
