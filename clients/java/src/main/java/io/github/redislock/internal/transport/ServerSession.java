package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Locks on one server or cluster. */
public final class ServerSession extends Session {
    public final Subscriber subscriber;
    public final KeyCheck keyCheck;

    private final Transport transport;

    public ServerSession(Transport transport) {
        super(List.of(transport));
        this.transport = transport;
        subscriber = new Subscriber(transport);
        keyCheck = new KeyCheck(transport);
    }

    @Override
    public boolean isQuorum() {
        return false;
    }

    @Override
    public Key encode(String name) {
        return transport.adapter.encode(name);
    }

    @Override
    public Attempt send(Request request, Caller caller) {
        return transport.send(request, caller);
    }

    @Override
    public long validity(Object reply, long requested) {
        return Protocol.wasHeld(reply) ? requested : 0;
    }

    @Override
    public long backoff(int retries) {
        return Protocol.backoff(retries);
    }

    @Override
    public boolean isTransient(Throwable failure) {
        return transport.isTransient(failure);
    }

    @Override
    public Throwable realCause(Throwable failure) {
        return transport.realCause(failure);
    }

    @Override
    public CompletableFuture<Void> stopWaiting() {
        keyCheck.disable();
        return subscriber.close();
    }
}
