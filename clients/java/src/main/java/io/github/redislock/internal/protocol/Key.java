package io.github.redislock.internal.protocol;

/** The name of a lock, and the bytes that the Redis client makes of it, with any prefix. */
public record Key(String name, byte[] encoded) {}
