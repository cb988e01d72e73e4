package io.github.redislock;

import io.lettuce.core.RedisCommandExecutionException;
import io.lettuce.core.RedisException;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.output.CommandOutput;
import io.lettuce.core.protocol.AsyncCommand;
import io.lettuce.core.protocol.Command;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import io.netty.handler.codec.EncoderException;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** Builds and dispatches commands in a way that links with Lettuce 6.1 and later. */
final class LettuceCommands {
    /**
     * Marks the threads that have read a reply, for event loops that the application has named
     * itself.
     */
    private static final ThreadLocal<Boolean> READS_REPLIES = ThreadLocal.withInitial(() -> false);

    private final RedisCodec<String, Object> codec;

    LettuceCommands(StatefulConnection<String, ?> connection) {
        codec = codecOf(connection);
    }

    static boolean isEventLoop() {
        String name = Thread.currentThread().getName();
        return READS_REPLIES.get() || (name.startsWith("lettuce-") && name.contains("EventLoop"));
    }

    static boolean isUnanswered(Throwable failure) {
        return hasCause(
                        failure,
                        RedisException.class,
                        IOException.class,
                        CancellationException.class)
                && !hasCause(failure, RedisCommandExecutionException.class, EncoderException.class);
    }

    private static boolean hasCause(Throwable failure, Class<?>... types) {
        return Stream.of(types)
                .anyMatch(type -> Protocol.causes(failure).anyMatch(type::isInstance));
    }

    Key encode(String name) {
        ByteBuffer buffer = codec.encodeKey(name);
        byte[] encoded = new byte[buffer.remaining()];
        buffer.duplicate().get(encoded);
        return new Key(name, encoded);
    }

    @SuppressWarnings("unchecked") // No command has a value, so the type of values does not matter.
    CompletableFuture<Object> dispatch(StatefulConnection<String, ?> connection, Attempt attempt) {
        CommandArgs<String, Object> arguments =
                new CommandArgs<>(codec).addKey(attempt.request.key().name());
        attempt.request.encodeAfterKey().forEach(arguments::add);
        AsyncCommand<String, Object, Object> command =
                new AsyncCommand<>(
                        new Command<>(
                                new Keyword(attempt.request.command()),
                                new Output(codec),
                                arguments));
        // Lettuce would otherwise send a command that has timed out whenever it reconnects.
        attempt.outcome.whenComplete(
                (reply, failure) -> {
                    if (!command.isDone()) {
                        command.cancel();
                    }
                });
        try {
            ((StatefulConnection<String, Object>) connection).dispatch(command);
        } catch (RuntimeException failure) {
            command.completeExceptionally(failure);
        }
        return command;
    }

    @SuppressWarnings("unchecked")
    private static RedisCodec<String, Object> codecOf(StatefulConnection<String, ?> connection) {
        try {
            return (RedisCodec<String, Object>) connection.getCodec();
        } catch (NoSuchMethodError olderLettuce) {
            // Guessing the codec could drop a key prefix, and so lock another key than other
            // processes do.
            return Internals.read(LettuceInternals.unwrap(connection), RedisCodec.class, "codec")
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

    /**
     * Unlike Lettuce's IntegerOutput, this takes neither a string for nil nor an array's element
     * for the reply.
     */
    private static final class Output extends CommandOutput<String, Object, Object> {
        private static final Object OTHER_TYPE = new Object();

        Output(RedisCodec<String, Object> codec) {
            super(codec, null);
        }

        @Override
        public void set(long integer) {
            READS_REPLIES.set(true);
            if (output == null) {
                output = integer;
            }
        }

        @Override
        public void set(ByteBuffer bytes) {
            if (bytes != null) {
                output = OTHER_TYPE;
            }
        }

        @Override
        public void set(double number) {
            output = OTHER_TYPE;
        }

        @Override
        public void set(boolean value) {
            output = OTHER_TYPE;
        }

        @Override
        public void multi(int count) {
            if (count >= 0) {
                output = OTHER_TYPE;
            }
        }
    }
}
