package io.github.redislock.internal.protocol;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The constants, replies and errors that all client packages share. Times are nanoseconds. */
public final class Protocol {
    public static final long ATTEMPT_TIMEOUT = TimeUnit.SECONDS.toNanos(2);
    public static final long GRACE = TimeUnit.SECONDS.toNanos(1);
    public static final long CALL_TIMEOUT = ATTEMPT_TIMEOUT + GRACE;
    public static final long CANCELLATION_GRACE = TimeUnit.MILLISECONDS.toNanos(250);
    public static final long FIRST_BACKOFF = TimeUnit.MILLISECONDS.toNanos(50);
    public static final long LONGEST_BACKOFF = TimeUnit.SECONDS.toNanos(1);
    public static final long LOOKUP_INTERVAL = TimeUnit.SECONDS.toNanos(1);
    public static final long PING_INTERVAL = TimeUnit.SECONDS.toNanos(3);
    public static final long IDLE_TIME = TimeUnit.SECONDS.toNanos(10);
    public static final long REFUSED_SUBSCRIPTION_PAUSE = TimeUnit.SECONDS.toNanos(30);
    public static final int MAX_IN_FLIGHT = 256;

    /**
     * The cap on all term, so that sums and comparisons of {@link System#nanoTime()} cannot
     * overflow.
     */
    public static final long FOREVER = Long.MAX_VALUE / 4;

    private Protocol() {}

    /** The outcome of one {@code LOCK.ACQUIRE}. */
    public sealed interface Reply {}

    public record Granted(long token) implements Reply {}

    public record Queued() implements Reply {}

    public record Busy() implements Reply {}

    public record Ended() implements Reply {}

    public record Failed(Throwable cause) implements Reply {}

    public static Reply decode(Object reply, Throwable failure) {
        if (failure != null) {
            return switch (Errors.code(failure)) {
                case "ENDED" -> new Ended();
                case "QUIET" -> new Busy();
                default -> new Failed(failure);
            };
        }
        if (reply == null) {
            return new Busy();
        }
        if (!(reply instanceof Long token) || token < 0) {
            return new Failed(Errors.unexpectedReply());
        }
        return token == 0 ? new Queued() : new Granted(token);
    }

    /** Decodes the reply to a renewal or a release. */
    public static boolean wasHeld(Object reply) {
        return Long.valueOf(1).equals(reply);
    }

    /** Returns the pause before a retry, given the number of earlier retries. */
    public static long backoff(int retries) {
        long longest = Math.min(FIRST_BACKOFF << Math.min(retries, 5), LONGEST_BACKOFF);
        return ThreadLocalRandom.current().nextLong(longest / 2, longest + 1);
    }

    /** Converts a setting as the server counts it: in whole milliseconds. */
    public static long nanos(Duration setting) {
        return Math.min(TimeUnit.MILLISECONDS.toNanos(setting.toMillis()), FOREVER);
    }

    /** Rounds up, so that the server never keeps less than the package counts on. */
    public static long millis(long nanos) {
        return TimeUnit.NANOSECONDS.toMillis(nanos + 999_999);
    }

    public static String randomId() {
        return RandomIds.next();
    }
}
