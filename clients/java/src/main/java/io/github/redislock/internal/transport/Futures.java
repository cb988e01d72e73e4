package io.github.redislock.internal.transport;

import io.github.redislock.LockException;
import io.github.redislock.internal.protocol.Errors;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;

/** Carries the results of the package's futures to the application. */
public final class Futures {
    private Futures() {}

    /** Runs an operation that ends by itself, and waits for it. An interrupt stays pending. */
    public static <T> T await(Session session, Function<Caller, CompletableFuture<T>> operation) {
        Caller caller = session.newCaller();
        CompletableFuture<T> result = operation.apply(caller);
        caller.serve(result);
        caller.leave();
        try {
            return result.join();
        } catch (CompletionException | CancellationException failed) {
            throw fromHere(session.explain(Errors.unwrap(failed)));
        }
    }

    /** Shows the caller in the stack of an exception that a thread of the package has created. */
    public static RuntimeException fromHere(RuntimeException failure) {
        if (failure instanceof LockException) {
            failure.fillInStackTrace();
        }
        return failure;
    }
}
