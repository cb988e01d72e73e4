package io.github.redislock.internal.lease;

/**
 * A new length for a lease, in nanoseconds.
 *
 * @param followsMaxTtl whether the lease may be asked for in shorter parts
 * @param shortest the least that the first of these parts must cover
 */
public record Extension(long length, boolean followsMaxTtl, long shortest) {}
