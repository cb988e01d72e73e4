package io.github.redislock;

import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;

/**
 * An acquisition over a quorum. {@code LOCK.QACQUIRE} cannot be sent twice, so each attempt has an
 * owner of its own, by which it is released if its outcome stays unknown.
 */
final class QuorumAcquisition extends Acquisition {
    private final QuorumBackend quorum;
    private final String ownerPrefix;
    private final CompletableFuture<Void> turn = new CompletableFuture<>();

    /** The line while this acquisition is its head, else null. */
    private QuorumLine line;

    private CompletableFuture<Void> cleanUps = CompletableFuture.completedFuture(null);
    private int retries;

    QuorumAcquisition(QuorumBackend quorum, Key key, String owner, Terms terms, long wait) {
        super(quorum, key, terms, wait);
        this.quorum = quorum;
        ownerPrefix = owner + ":";
    }

    @Override
    void begin() {
        if (Scheduler.isPast(deadline)) {
            ask();
            return;
        }
        QuorumLine joined = quorum.join(key, turn);
        after(
                turn,
                timeLeft(),
                () -> {
                    if (turn.isDone()) {
                        line = joined;
                    } else {
                        quorum.leave(key, turn);
                        if (joined.isContended) {
                            result.complete(Optional.empty());
                        }
                    }
                    ask();
                });
    }

    @Override
    void onBrokenStep() {
        finish();
    }

    private void ask() {
        if (result.isDone()) {
            finish();
        } else if (line == null || !line.isContended || Scheduler.isPast(deadline)) {
            askWithoutBlocking();
        } else if (quorum.isClosed()) {
            abort(new LockException.Closed(lastFailure));
            finish();
        } else {
            CompletableFuture<BlockingConnection> connection = line.connect();
            after(
                    connection,
                    Math.min(Protocol.ATTEMPT_TIMEOUT, timeLeft()),
                    () -> block(connection));
        }
    }

    private void askWithoutBlocking() {
        String owner = ownerPrefix + Protocol.randomId();
        follow(
                quorum.send(Request.acquireOverQuorum(key, owner, terms.options()), caller),
                owner,
                false);
    }

    private void block(CompletableFuture<BlockingConnection> connection) {
        if (result.isDone()) {
            finish();
        } else if (!connection.isDone()) {
            // This finds out whether the coordinator has gone silent.
            askWithoutBlocking();
        } else if (connection.isCompletedExceptionally()) {
            then(connection, (none, failure) -> onFailure(Futures.unwrap(failure)));
        } else {
            String owner = ownerPrefix + Protocol.randomId();
            Request request =
                    Request.acquireOverQuorum(key, owner, terms.options()).blocking(timeLeft());
            follow(line.block(connection.join(), request, owner), owner, true);
        }
    }

    private void follow(Attempt attempt, String owner, boolean isBlocking) {
        then(
                attempt.reply,
                (reply, failure) -> {
                    if (failure != null) {
                        // An error reply leaves nothing behind, but a probe may have failed the
                        // attempt.
                        if (isBlocking || result.isDone() || quorum.isUnanswered(failure)) {
                            abandon(attempt, owner, failure, isBlocking);
                        }
                        onFailure(failure);
                    } else if (reply == null) {
                        onBusy();
                    } else {
                        long sent = attempt.sentAt();
                        boolean isStale =
                                Scheduler.isPast(sent + terms.ttl() / 3)
                                        || (isBlocking && terms.isFixed());
                        onGranted(decode(reply, owner, sent), isStale);
                    }
                });
    }

    private Grant decode(Object reply, String owner, long sent) {
        if (reply instanceof List<?> pair
                && pair.size() == 2
                && pair.get(0) instanceof Long token
                && token > 0) {
            return new Grant(
                    key,
                    owner,
                    token,
                    LeaseTimes.ofReply(terms, sent, quorum.validity(pair.get(1), terms.ttl())));
        }
        throw new LockException(
                "unexpected reply: LOCK.QACQUIRE answers a token and a validity", null);
    }

    private void onBusy() {
        lastFailure = null;
        if (line != null) {
            line.isContended = true;
        }
        if (Scheduler.isPast(deadline)) {
            result.complete(Optional.empty());
        }
        ask();
    }

    private void onFailure(Throwable failure) {
        if (line != null) {
            line.isContended = false;
            line.disconnect();
        }
        if (result.isDone() || !quorum.isTransient(failure)) {
            fail(failure);
            finish();
            return;
        }
        if (!(failure instanceof TimeoutException)) {
            lastFailure = failure;
        }
        if (quorum.isClosed()) {
            abort(new LockException.Closed(lastFailure));
        }
        after(
                new CompletableFuture<>(),
                untilDeadline(quorum.backoff(retries++)),
                this::askAfterCleanUp);
    }

    /** The previous attempt may hold the lock, which would make it look busy. */
    private void askAfterCleanUp() {
        after(cleanUps, Protocol.CANCELLATION_GRACE, this::ask);
    }

    private void onGranted(Grant grant, boolean isStale) {
        lastFailure = null;
        if (!isStale) {
            deliver(grant);
            return;
        }
        long ttl = terms.ttl();
        then(
                Retry.until(
                        System.nanoTime() + ttl / 3,
                        quorum,
                        () -> Request.renew(grant, ttl),
                        caller),
                (renewal, failure) -> {
                    if (failure == null) {
                        grant.times()
                                .restart(
                                        renewal.sent(), ttl, quorum.validity(renewal.reply(), ttl));
                    }
                    deliver(grant);
                });
    }

    private void deliver(Grant grant) {
        if (offer(grant)) {
            finish();
        } else {
            onLateGrant();
            cleanUps = CompletableFuture.allOf(cleanUps, release(grant.owner()));
            askAfterCleanUp();
        }
    }

    private void abandon(Attempt attempt, String owner, Throwable failure, boolean isBlocking) {
        if (isBlocking) {
            // The package closes the connection next, which must not count against the coordinator.
            attempt.outcome.complete(null);
        } else if (!attempt.mayHaveRun(failure)) {
            return;
        }
        cleanUps = CompletableFuture.allOf(cleanUps, release(owner));
        // That release may overtake the request.
        Scheduler.after(Protocol.ATTEMPT_TIMEOUT, () -> release(owner));
        attempt.arrival.thenAccept(
                reply -> {
                    if (reply != null) {
                        release(owner);
                    }
                });
    }

    private CompletableFuture<?> release(String owner) {
        return Retry.until(
                System.nanoTime() + terms.ttl(),
                quorum,
                () -> Request.release(key, owner, OptionalLong.empty()),
                caller);
    }

    private void finish() {
        quorum.leave(key, turn);
        cleanUps.whenComplete((done, failure) -> settled.complete(null));
    }

    private void after(CompletableFuture<?> event, long timeout, Runnable next) {
        then(Scheduler.within(event, timeout), (done, cancelled) -> next.run());
    }
}
