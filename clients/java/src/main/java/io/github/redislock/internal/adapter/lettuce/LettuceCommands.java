package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.PrivateName;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.lettuce.core.RedisCommandExecutionException;
import io.lettuce.core.RedisException;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.protocol.AsyncCommand;
import io.lettuce.core.protocol.Command;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import io.netty.buffer.ByteBuf;
import io.netty.handler.codec.EncoderException;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** Builds and dispatches commands in a way that links with Lettuce 6.1 and later. */
public final class LettuceCommands {
    private final RedisCodec<String, Object> codec;

    LettuceCommands(StatefulConnection<String, ?> connection) {
        codec = codecOf(connection);
    }

    public static boolean isEventLoop() {
        String name = Thread.currentThread().getName();
        return LettuceOutput.READS_REPLIES.get()
                || (name.startsWith("lettuce-") && name.contains("EventLoop"));
    }

    public static boolean isUnanswered(Throwable failure) {
        return hasCause(
                        failure,
                        RedisException.class,
                        IOException.class,
                        CancellationException.class)
                && !hasCause(failure, RedisCommandExecutionException.class, EncoderException.class);
    }

    private static boolean hasCause(Throwable failure, Class<?>... types) {
        return Stream.of(types).anyMatch(type -> Errors.causes(failure).anyMatch(type::isInstance));
    }

    public Key encode(String name) {
        ByteBuffer buffer = codec.encodeKey(name);
        byte[] encoded = new byte[buffer.remaining()];
        buffer.duplicate().get(encoded);
        return new Key(name, encoded);
    }

    @SuppressWarnings("unchecked") // No command has a value, so the type of values does not matter.
    static StatefulConnection<String, Object> untyped(StatefulConnection<String, ?> connection) {
        return (StatefulConnection<String, Object>) connection;
    }

    CompletableFuture<Object> dispatch(StatefulConnection<String, ?> connection, Attempt attempt) {
        return dispatch(attempt, untyped(connection)::dispatch);
    }

    CompletableFuture<Object> dispatch(
            Attempt attempt, Consumer<AsyncCommand<String, Object, Object>> writer) {
        CommandArgs<String, Object> arguments =
                new CommandArgs<>(codec).addKey(attempt.request.key().name());
        attempt.request.encodeAfterKey().forEach(arguments::add);
        WireCommand wire = new WireCommand(attempt, new LettuceOutput(codec), arguments);
        AsyncCommand<String, Object, Object> command = new AsyncCommand<>(wire);
        // Lettuce would otherwise send a command that has timed out whenever it reconnects.
        attempt.outcome.whenComplete(
                (reply, failure) -> {
                    if (!command.isDone() && !wire.isInFlight()) {
                        command.cancel();
                    }
                });
        try {
            writer.accept(command);
        } catch (RuntimeException failure) {
            command.completeExceptionally(failure);
        }
        return command.handle(wire::result);
    }

    @SuppressWarnings("unchecked")
    private static RedisCodec<String, Object> codecOf(StatefulConnection<String, ?> connection) {
        try {
            return (RedisCodec<String, Object>) connection.getCodec();
        } catch (NoSuchMethodError olderLettuce) {
            // Guessing the codec could drop a key prefix, and so lock another key than other
            // processes do.
            return PrivateName.read(
                            LettuceInternals.unwrap(connection),
                            RedisCodec.class,
                            PrivateName.LETTUCE_CODEC)
                    .orElseThrow(
                            () ->
                                    new IllegalArgumentException(
                                            "connection must be one that Lettuce has made, not "
                                                    + connection.getClass()));
        }
    }

    /** The accessor {@code name()} implements a method that the interface has in older versions. */
    @SuppressWarnings("deprecation")
    private record Keyword(String name) implements ProtocolKeyword {
        @Override
        public byte[] getBytes() {
            return name.getBytes(StandardCharsets.US_ASCII);
        }

        @Override
        public String toString() {
            return name;
        }
    }

    /** Keeps Lettuce from repeating, after a reconnect, a request that must be sent once. */
    private static final class WireCommand extends Command<String, Object, Object> {
        private static final byte[] PING =
                "*1\r\n$4\r\nPING\r\n".getBytes(StandardCharsets.US_ASCII);

        private final Attempt attempt;
        private final LettuceOutput reply;
        private final AtomicInteger writes = new AtomicInteger();
        private volatile boolean wasReplaced;

        WireCommand(Attempt attempt, LettuceOutput reply, CommandArgs<String, Object> arguments) {
            super(new Keyword(attempt.request.command()), reply, arguments);
            this.attempt = attempt;
            this.reply = reply;
        }

        /** Returns whether a request that is sent once may have run. A redirected one has not. */
        boolean isInFlight() {
            return !attempt.request.isRepeatable() && writes.get() > reply.errors();
        }

        @Override
        public void encode(ByteBuf buffer) {
            reply.reset();
            if (wasReplaced || isInFlight()) {
                // Lettuce expects a reply for each command that it has written.
                buffer.writeBytes(PING);
                wasReplaced = true;
            } else {
                writes.incrementAndGet();
                super.encode(buffer);
            }
        }

        Object result(Object value, Throwable failure) {
            if (wasReplaced) {
                throw new RedisException(
                        "the connection broke, and the command may or may not have run");
            }
            if (failure != null) {
                throw new CompletionException(failure);
            }
            return value;
        }
    }
}
