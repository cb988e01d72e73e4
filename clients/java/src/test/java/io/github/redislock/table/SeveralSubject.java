package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.LockException;
import io.github.redislock.RedisMultiLock;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.transport.Session;

import org.json.JSONObject;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/**
 * Runs a case of the lease table on a {@link RedisMultiLock}. All calls run on one thread, because
 * the lock belongs to a thread.
 */
final class SeveralSubject extends BlockingSubject {
    private record Task(Runnable work, CompletableFuture<Task> next) {}

    private final RedisMultiLock lock;
    private final Thread holder;
    private CompletableFuture<Task> last = new CompletableFuture<>();

    SeveralSubject(Session session, Threads threads, JSONObject settings, List<String> keys) {
        super(session, threads, settings);
        RedisMultiLock plain = locks.getMultiLock(keys, options);
        lock = failoverTimeout.map(plain::withFailoverTimeout).orElse(plain);
        CompletableFuture<Task> first = last;
        holder =
                threads.start(() -> {
                    for (Task task = first.join(); task != null; task = task.next.join()) {
                        task.work.run();
                    }
                });
    }

    @Override
    public CompletableFuture<String> acquire(long wait) {
        return onHolder(() -> {
            if (!lock.tryLock(
                    wait == Protocol.FOREVER ? Long.MAX_VALUE : wait, TimeUnit.NANOSECONDS)) {
                return "busy";
            }
            lock.onLost(() -> {
                isTold = true;
            });
            return lock.tokens().values().stream()
                    .map(String::valueOf)
                    .collect(Collectors.joining(" "));
        });
    }

    @Override
    public void cancel() {
        holder.interrupt();
    }

    @Override
    public CompletableFuture<Boolean> release() {
        return onHolder(() -> findsNoLoss(lock::unlock));
    }

    @Override
    public CompletableFuture<?> extend(Duration ttl) {
        throw new UnsupportedOperationException("several keys cannot be extended");
    }

    @Override
    public List<Boolean> askIfHeld() {
        CompletableFuture<List<Boolean>> answers =
                onHolder(() -> List.of(lock.isHeld(), hasTokens()));
        threads.awaitIdle();
        assertTrue(answers.isDone(), "the holder is in another call");
        return answers.join();
    }

    @Override
    public String describeLoss() {
        return onHolder(() -> assertThrows(LockException.Lost.class, lock::tokens).getMessage())
                .join();
    }

    @Override
    public void close() {
        last.complete(null);
    }

    private boolean hasTokens() {
        try {
            return findsNoLoss(lock::tokens);
        } catch (IllegalMonitorStateException unlocked) {
            return false;
        }
    }

    private <T> CompletableFuture<T> onHolder(Callable<T> call) {
        CompletableFuture<T> result = new CompletableFuture<>();
        Task task = new Task(into(result, call), new CompletableFuture<>());
        last.complete(task);
        last = task.next;
        return result;
    }
}
