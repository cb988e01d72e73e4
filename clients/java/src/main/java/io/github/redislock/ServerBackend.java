package io.github.redislock;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Locks on one server or cluster. */
record ServerBackend(Transport transport, Subscriber subscriber) implements Backend {
    static ServerBackend of(RedisConnector redis) {
        Transport transport =
                redis instanceof BuiltInConnector builtIn
                        ? builtIn.transport
                        : new Transport(new CustomAdapter(redis));
        return new ServerBackend(transport, new Subscriber(transport));
    }

    @Override
    public boolean isQuorum() {
        return false;
    }

    @Override
    public List<Transport> transports() {
        return List.of(transport);
    }

    @Override
    public Key encode(String name) {
        return transport.adapter.encode(name);
    }

    @Override
    public Acquisition newAcquisition(Key key, String owner, Terms terms, long wait) {
        return new ServerAcquisition(this, key, owner, terms, wait);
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
        return subscriber.close();
    }
}
