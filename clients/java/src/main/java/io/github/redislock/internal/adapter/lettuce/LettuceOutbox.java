package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.Attempt;
import io.lettuce.core.RedisException;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.protocol.AsyncCommand;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Supplier;

/**
 * Lets concurrent requests on one connection share a write, where Lettuce makes a system call for
 * each. They gather only for as long as the event loop takes to get to them.
 *
 * <p>Only blocking calls gather. The thread that makes any other call goes on, and may send a
 * command, flush or close the connection. Lettuce must have the request before that.
 */
final class LettuceOutbox {
    final StatefulConnection<String, ?> connection;

    private final LettuceCommands commands;
    private final Supplier<Optional<Executor>> eventLoop;
    private final List<AsyncCommand<String, Object, Object>> gathered = new ArrayList<>();

    /** Replies come in order, so no request is in flight once this one is done. */
    private volatile Future<?> last = CompletableFuture.completedFuture(null);

    LettuceOutbox(StatefulConnection<String, ?> connection, LettuceCommands commands) {
        this.connection = connection;
        this.commands = commands;
        eventLoop = LettuceInternals.eventLoopIfUnobserved(connection);
    }

    void send(List<Attempt> attempts) {
        requireNoTransaction();
        for (Attempt attempt : attempts) {
            commands.dispatch(attempt, command -> add(command, attempt.isAwaited))
                    .whenComplete(attempt::complete);
        }
    }

    private void add(AsyncCommand<String, Object, Object> command, boolean mayGather) {
        Optional<Executor> loop = mayGather && !last.isDone() ? eventLoop.get() : Optional.empty();
        last = command;
        if (loop.isEmpty()) {
            LettuceCommands.untyped(connection).dispatch(command);
        } else if (gather(command)) {
            runOn(loop.get(), () -> takeAll(loop.get()));
        }
    }

    /** Returns whether the command is the first of its write. */
    private synchronized boolean gather(AsyncCommand<String, Object, Object> command) {
        gathered.add(command);
        return gathered.size() == 1;
    }

    private void takeAll(Executor loop) {
        List<AsyncCommand<String, Object, Object>> batch;
        synchronized (this) {
            batch = List.copyOf(gathered);
            gathered.clear();
        }
        // A task of its own runs after the writes that the application has begun by now. So no
        // release passes a command that its holder has sent without waiting for the reply.
        runOn(loop, () -> write(batch));
    }

    private void write(List<AsyncCommand<String, Object, Object>> batch) {
        try {
            requireNoTransaction();
            LettuceCommands.untyped(connection).dispatch(batch);
        } catch (Throwable failure) { // NOPMD: the event loop would hide it from the callers
            batch.forEach(command -> command.completeExceptionally(failure));
        }
    }

    private void requireNoTransaction() {
        if (connection instanceof StatefulRedisConnection<String, ?> plain && plain.isMulti()) {
            // The reply would end up in the result of the application's EXEC.
            throw new RedisException("the application has begun a transaction on the connection");
        }
    }

    private static void runOn(Executor loop, Runnable task) {
        try {
            loop.execute(task);
        } catch (RejectedExecutionException shutDown) {
            // Lettuce then fails the commands in its usual way.
            task.run();
        }
    }
}
