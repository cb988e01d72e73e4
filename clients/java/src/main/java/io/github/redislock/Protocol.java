package io.github.redislock;

import java.time.Duration;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** The constants, replies and errors that all client packages share. Times are nanoseconds. */
final class Protocol {
    static final long ATTEMPT_TIMEOUT = TimeUnit.SECONDS.toNanos(2);
    static final long GRACE = TimeUnit.SECONDS.toNanos(1);
    static final long CALL_TIMEOUT = ATTEMPT_TIMEOUT + GRACE;
    static final long CANCELLATION_GRACE = TimeUnit.MILLISECONDS.toNanos(250);
    static final long FIRST_BACKOFF = TimeUnit.MILLISECONDS.toNanos(50);
    static final long LONGEST_BACKOFF = TimeUnit.SECONDS.toNanos(1);
    static final long LOOKUP_INTERVAL = TimeUnit.SECONDS.toNanos(1);
    static final long IDLE_TIME = TimeUnit.SECONDS.toNanos(10);
    static final long REFUSED_SUBSCRIPTION_PAUSE = TimeUnit.SECONDS.toNanos(30);
    static final int MAX_IN_FLIGHT = 256;

    /**
     * The cap on all times, so that sums and comparisons of {@link System#nanoTime()} cannot
     * overflow.
     */
    static final long FOREVER = Long.MAX_VALUE / 4;

    private static final Set<String> NOT_PRIMARY =
            Set.of("READONLY", "NOREPLICAS", "MASTERDOWN", "CLUSTERDOWN");
    private static final Set<String> TRY_LATER =
            Set.of("LOADING", "BUSY", "TRYAGAIN", "UNBLOCKED", "QUIET");
    private static final Set<String> REFUSALS = Set.of("ERR", "NOPERM", "NOAUTH", "WRONGPASS");
    private static final int MAX_CAUSES = 16;

    private Protocol() {}

    /** The outcome of one {@code LOCK.ACQUIRE}. */
    sealed interface Reply {}

    record Granted(long token) implements Reply {}

    record Queued() implements Reply {}

    record Busy() implements Reply {}

    record Ended() implements Reply {}

    record Failed(Throwable cause) implements Reply {}

    static Reply decode(Object reply, Throwable failure) {
        if (failure != null) {
            return switch (code(failure)) {
                case "ENDED" -> new Ended();
                case "QUIET" -> new Busy();
                default -> new Failed(failure);
            };
        }
        if (reply == null) {
            return new Busy();
        }
        if (!(reply instanceof Long token) || token < 0) {
            return new Failed(LockException.unexpectedReply());
        }
        return token == 0 ? new Queued() : new Granted(token);
    }

    /** Decodes the reply to a renewal or a release. */
    static boolean wasHeld(Object reply) {
        return Long.valueOf(1).equals(reply);
    }

    /** Returns the first word of an error reply. */
    static String code(Throwable failure) {
        return String.valueOf(failure.getMessage()).split(" ", 2)[0];
    }

    /** Returns whether the error suggests that another server has taken over. */
    static boolean isNotPrimary(Throwable failure) {
        return hasCode(failure, NOT_PRIMARY);
    }

    static boolean isTransientError(Throwable failure) {
        return isNotPrimary(failure) || hasCode(failure, TRY_LATER);
    }

    /** Returns whether a subscription failed for a reason that a new connection does not change. */
    static boolean isRefusal(Throwable failure) {
        return hasCode(failure, REFUSALS) || failure instanceof UnsupportedOperationException;
    }

    /** Returns a failure and its causes, outermost first. */
    static Stream<Throwable> causes(Throwable failure) {
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES);
    }

    /** Returns the pause before a retry, given the number of earlier retries. */
    static long backoff(int retries) {
        long longest = Math.min(FIRST_BACKOFF << Math.min(retries, 5), LONGEST_BACKOFF);
        return ThreadLocalRandom.current().nextLong(longest / 2, longest + 1);
    }

    /** Converts a setting as the server counts it: in whole milliseconds. */
    static long nanos(Duration setting) {
        return Math.min(TimeUnit.MILLISECONDS.toNanos(setting.toMillis()), FOREVER);
    }

    /** Rounds up, so that the server never keeps less than the package counts on. */
    static long millis(long nanos) {
        return TimeUnit.NANOSECONDS.toMillis(nanos + 999_999);
    }

    static String randomId() {
        return UUID.randomUUID().toString().replace("-", "");
    }

    private static boolean hasCode(Throwable failure, Set<String> codes) {
        return causes(failure).map(Protocol::code).anyMatch(codes::contains);
    }
}
