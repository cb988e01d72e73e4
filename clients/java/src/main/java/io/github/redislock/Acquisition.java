package io.github.redislock;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;

/**
 * One call that wants a lock. It asks again after a notification, and at the poll interval in any
 * case.
 *
 * <p>It is a chain of steps, each started by the end of the one before, so it needs neither a
 * thread nor a mutex. Other threads only wake it or {@linkplain #abort abort} it.
 */
final class Acquisition {
    /** The grant, or nothing if the lock stayed busy. */
    final CompletableFuture<Optional<Grant>> result = new CompletableFuture<>();

    /**
     * Completes when the server has nothing of this acquisition but its result, or cleaning up was
     * given up.
     */
    final CompletableFuture<Void> settled = new CompletableFuture<>();

    final Caller caller;

    private final Transport transport;
    private final Subscriber subscriber;
    private final Key key;
    private final String owner;
    private final LockOptions options;
    private final long deadline;

    private String id = Protocol.randomId();
    private long firstSent = System.nanoTime();

    /** Replaced together with the id, so that a late notification cannot reach the next one. */
    private AtomicReference<Announcement> announced = new AtomicReference<>();

    private boolean joinsQueue;
    private boolean hasSentLast;

    /** Whether the server may have a place or a grant for the id. */
    private boolean needsWithdrawal;

    private int retries;
    private volatile Throwable lastFailure;
    private volatile CompletableFuture<?> step = CompletableFuture.completedFuture(null);
    private volatile CompletableFuture<Void> notification = new CompletableFuture<>();

    Acquisition(
            Transport transport,
            Subscriber subscriber,
            Key key,
            String owner,
            LockOptions options,
            long wait) {
        this.transport = transport;
        this.subscriber = subscriber;
        this.key = key;
        this.owner = owner;
        this.options = options;
        caller = transport.newCaller();
        deadline = System.nanoTime() + Math.max(0, Math.min(wait, Protocol.FOREVER));
        joinsQueue = subscriber.isActive();
    }

    void start() {
        transport.keepConnectedUntil(settled);
        Scheduler.unlessDone(
                result,
                timeLeft() + Protocol.GRACE,
                () -> fail(new TimeoutException("the wait is over")));
        ask();
    }

    /** Fails the caller at once, unless it has its result, and cleans up in the background. */
    void abort(RuntimeException reason) {
        if (result.completeExceptionally(reason)) {
            step.cancel(false);
        }
    }

    /**
     * Gives cleaning up a moment, since the caller may close its client next. Returns whether it is
     * done.
     */
    boolean awaitSettled() {
        long timeout = Math.min(Protocol.CANCELLATION_GRACE, timeLeft() + Protocol.GRACE);
        CompletableFuture<Void> over = Scheduler.within(settled, timeout);
        caller.serve(over);
        caller.leave();
        over.join();
        return settled.isDone();
    }

    private void ask() {
        if (result.isDone()) {
            withdraw();
            return;
        }
        // Listen first: the notification may overtake the reply.
        notification = new CompletableFuture<>();
        Optional<Grant> grant = takeAnnouncedGrant();
        if (grant.isPresent()) {
            subscriber.granted(id);
            deliver(grant.get());
            return;
        }
        boolean isLast = Scheduler.isPast(deadline);
        Request request = Request.acquire(key, owner, options, id);
        if (isLast) {
            hasSentLast = true;
            request = request.last();
        } else if (joinsQueue) {
            listen();
            request = request.queueing(options.keep(), subscriber.channelToNotify());
        }
        Attempt attempt = transport.send(request, caller);
        then(
                attempt.reply,
                (reply, failure) -> {
                    if (result.isDone()) {
                        needsWithdrawal |= !attempt.dropIfUnsent();
                        withdraw();
                    } else {
                        onReply(Protocol.decode(reply, failure), attempt.sentAt(), isLast);
                    }
                });
    }

    private void listen() {
        AtomicReference<Announcement> ofThisId = announced;
        subscriber.listen(
                id,
                message -> {
                    Announcement.parse(message).ifPresent(ofThisId::set);
                    notification.complete(null);
                });
    }

    private Optional<Grant> takeAnnouncedGrant() {
        Announcement announcement = announced.getAndSet(null);
        return announcement == null || hasSentLast
                ? Optional.empty()
                : announcement.toGrant(firstSent, key, owner, options);
    }

    private void onReply(Protocol.Reply reply, long sent, boolean isLast) {
        if (reply instanceof Protocol.Failed failed) {
            onFailure(failed.cause());
            return;
        }
        lastFailure = null;
        if (reply instanceof Protocol.Granted granted) {
            onGranted(grant(granted, sent));
        } else if (isLast) {
            subscriber.forget(id);
            settled.complete(null);
            result.complete(Optional.empty());
        } else if (reply instanceof Protocol.Queued) {
            onQueued();
        } else if (reply instanceof Protocol.Ended) {
            startOver();
        } else if (joinsQueue) {
            backOff();
        } else {
            joinsQueue = true;
            ask();
        }
    }

    private void onQueued() {
        needsWithdrawal = true;
        retries = 0;
        subscriber.startWaiting(id);
        pause(notification, Math.min(pollInterval(), timeLeft()));
    }

    private long pollInterval() {
        long keep = Protocol.nanos(options.keep());
        if (!subscriber.isRefused()) {
            return keep / 3;
        }
        // Nothing announces the grant, and the server may keep it for no longer than a lease.
        return Math.max(Math.min(keep, Protocol.nanos(options.ttl())) / 3, Protocol.FIRST_BACKOFF);
    }

    private void onFailure(Throwable failure) {
        needsWithdrawal |= transport.isUnanswered(failure);
        if (!(failure instanceof TimeoutException)) {
            lastFailure = failure;
        }
        if (transport.isTransient(failure)) {
            backOff();
        } else {
            fail(failure);
            withdraw();
        }
    }

    private void onGranted(Grant grant) {
        subscriber.granted(id);
        if (!Scheduler.isPast(grant.renewalTime())) {
            deliver(grant);
            return;
        }
        // Little of the lease is left. Restart it only once, since a slow link makes every reply
        // this late.
        Attempt renewal = transport.send(Request.renew(grant), caller);
        then(
                renewal.reply,
                (reply, failure) -> {
                    if (failure != null) {
                        deliver(grant);
                    } else if (Protocol.wasHeld(reply)) {
                        deliver(grant.renewed(renewal.sentAt()));
                    } else {
                        discard(grant);
                    }
                });
    }

    private void deliver(Grant grant) {
        if (!Scheduler.isPast(grant.end()) && result.complete(Optional.of(grant))) {
            settled.complete(null);
        } else {
            discard(grant);
        }
    }

    /** Releases a grant that came too late for its lease or its caller. */
    private void discard(Grant grant) {
        lastFailure =
                new LockException(
                        "the lease expired before the reply arrived: ttl is too short for this"
                                + " link",
                        null);
        if (Scheduler.isPast(deadline)) {
            fail(lastFailure);
        }
        cleanUp(Request.release(grant)).whenComplete((reply, failure) -> startOver());
    }

    private void startOver() {
        subscriber.forget(id);
        id = Protocol.randomId();
        firstSent = System.nanoTime();
        announced = new AtomicReference<>();
        needsWithdrawal = false;
        ask();
    }

    /** Gives up the place, or releases the lock if it was granted meanwhile. */
    private void withdraw() {
        subscriber.forget(id);
        if (!needsWithdrawal) {
            settled.complete(null);
            return;
        }
        cleanUp(Request.acquire(key, owner, options, id).last())
                .whenComplete(
                        (reply, failure) -> {
                            if (Protocol.decode(reply, failure)
                                    instanceof Protocol.Granted granted) {
                                Request release =
                                        Request.release(grant(granted, System.nanoTime()));
                                cleanUp(release)
                                        .whenComplete(
                                                (released, ignored) -> settled.complete(null));
                            } else {
                                settled.complete(null);
                            }
                        });
    }

    /** Retries until whatever the server may have of this acquisition has expired. */
    private CompletableFuture<Long> cleanUp(Request request) {
        return transport.retry(
                request,
                caller,
                System.nanoTime() + Protocol.nanos(options.keep()) + Protocol.nanos(options.ttl()));
    }

    private Grant grant(Protocol.Granted granted, long sent) {
        return Grant.since(sent, key, owner, granted.token(), options.ttl());
    }

    private void fail(Throwable failure) {
        Throwable earlier = lastFailure;
        Throwable cause =
                transport.realCause(
                        failure instanceof TimeoutException && earlier != null ? earlier : failure);
        abort(
                transport.adapter.isClosed()
                        ? new LockException.Closed(cause)
                        : LockException.explain(cause));
    }

    private void backOff() {
        // The last request goes out at the deadline, and is retried until the grace ends.
        long backoff = Protocol.backoff(retries++);
        long left = timeLeft();
        pause(new CompletableFuture<>(), left > 0 ? Math.min(backoff, left) : backoff);
    }

    private void pause(CompletableFuture<Void> wakeUp, long longest) {
        if (subscriber.isClosed()) {
            abort(new LockException.Closed(lastFailure));
        }
        Scheduler.unlessDone(wakeUp, longest, () -> wakeUp.complete(null));
        then(wakeUp, (woken, cancelled) -> ask());
    }

    /** Continues when the future is done or the acquisition is aborted. */
    private <T> void then(CompletableFuture<T> future, BiConsumer<T, Throwable> next) {
        step = future;
        if (result.isDone()) {
            future.cancel(false);
        }
        future.whenComplete(
                (value, failure) -> {
                    try {
                        next.accept(value, failure);
                    } catch (RuntimeException | Error broken) {
                        // A future would swallow this, and the caller would wait for ever.
                        abort(LockException.explain(broken));
                        needsWithdrawal = true;
                        withdraw();
                    }
                });
    }

    private long timeLeft() {
        return deadline - System.nanoTime();
    }
}
