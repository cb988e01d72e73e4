package io.github.redislock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;

/** Carries the results of the package's futures to the application. */
final class Futures {
    private Futures() {}

    static Throwable unwrap(Throwable failure) {
        return failure instanceof CompletionException && failure.getCause() != null
                ? failure.getCause()
                : failure;
    }

    /** Runs an operation that ends by itself, and waits for it. An interrupt stays pending. */
    static <T> T await(Backend backend, Function<Caller, CompletableFuture<T>> operation) {
        Caller caller = backend.newCaller();
        CompletableFuture<T> result = operation.apply(caller);
        caller.serve(result);
        caller.leave();
        try {
            return result.join();
        } catch (CompletionException | CancellationException failed) {
            throw fromHere(backend.explain(unwrap(failed)));
        }
    }

    /** Shows the caller in the stack of an exception that a thread of the package has created. */
    static RuntimeException fromHere(RuntimeException failure) {
        if (failure instanceof LockException) {
            failure.fillInStackTrace();
        }
        return failure;
    }
}
