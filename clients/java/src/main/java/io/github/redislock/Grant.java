package io.github.redislock;

/** A lock that the server has granted. */
record Grant(Key key, String owner, long token, LeaseTimes times) {}
