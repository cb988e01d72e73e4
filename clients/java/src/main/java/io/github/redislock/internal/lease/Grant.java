package io.github.redislock.internal.lease;

import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;

import java.util.OptionalLong;

/** A lock that the server has granted. */
public record Grant(Key key, String owner, long token, Term term) {
    public Request renewal(long length) {
        return Request.renew(key, owner, token, length);
    }

    public Request release() {
        return Request.release(key, owner, OptionalLong.of(token));
    }
}
