package io.github.redislock;

/** The name of a lock, and the bytes that the Redis client makes of it, with any prefix. */
record Key(String name, byte[] encoded) {}
