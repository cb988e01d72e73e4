package io.github.redislock.internal.protocol;

import io.github.redislock.LockException;

import java.net.SocketTimeoutException;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Sorts failures by their code, and converts them into what the caller sees. */
public final class Errors {
    private static final Set<String> NOT_PRIMARY =
            Set.of("READONLY", "NOREPLICAS", "MASTERDOWN", "CLUSTERDOWN");
    private static final Set<String> TRY_LATER =
            Set.of("LOADING", "BUSY", "TRYAGAIN", "UNBLOCKED", "QUIET");
    private static final Set<String> REFUSALS = Set.of("ERR", "NOPERM", "NOAUTH", "WRONGPASS");
    private static final int MAX_CAUSES = 16;

    /** The server keeps these words stable. A long NOQUORUM can be cut before the number. */
    private static final Pattern TTL_REFUSAL =
            Pattern.compile("lock\\.(?:quorum-)?max-ttl allows: (\\d{1,16}) ms");

    private Errors() {}

    public static LockException unexpectedReply() {
        return new LockException(
                "unexpected reply: a lock command answers an integer or nil", null);
    }

    /** Returns what the caller is to see of a failed command. */
    public static RuntimeException explain(Throwable failure) {
        if (isUnknownCommand(failure)) {
            String hint =
                    failure.getMessage().startsWith("ERR unknown command 'LOCK.Q")
                            ? "a coordinator needs libredis_quorum.so: "
                            : "";
            return new LockException(
                    "the redis-lock module is not loaded: " + hint + failure.getMessage(), failure);
        }
        if (failure instanceof Error) {
            return new LockException("the Redis client failed: " + failure, failure);
        }
        if (failure instanceof TimeoutException && failure.getCause() != null) {
            return new LockException(describe(failure), failure);
        }
        return switch (code(failure)) {
            case "DEADLOCK" -> new LockException.Deadlock(failure.getMessage(), failure);
            case "QUEUEFULL" -> new LockException.QueueFull(failure);
            default ->
                    failure instanceof RuntimeException known
                                    && !(known instanceof CancellationException)
                            ? known
                            : new LockException("there is no answer from the server", failure);
        };
    }

    /** Returns the first word of an error reply. */
    public static String code(Throwable failure) {
        return String.valueOf(failure.getMessage()).split(" ", 2)[0];
    }

    /** Returns whether the error suggests that another server has taken over. */
    public static boolean isNotPrimary(Throwable failure) {
        return hasCode(failure, NOT_PRIMARY);
    }

    public static boolean isTransientError(Throwable failure) {
        return isNotPrimary(failure) || hasCode(failure, TRY_LATER);
    }

    /** Returns whether the server has refused a connection because it has reached maxclients. */
    public static boolean isFull(Throwable failure) {
        return causes(failure)
                .anyMatch(
                        cause ->
                                String.valueOf(cause.getMessage())
                                        .startsWith("ERR max number of clients"));
    }

    /**
     * Returns what to report of two failures in a row: the later one, unless it says only that no
     * reply came. A timeout of the package's own then gets the earlier failure as its cause, and
     * one of a Redis client gives way to it.
     */
    public static Throwable after(Throwable earlier, Throwable failure) {
        Throwable cause = earlier instanceof TimeoutException ? earlier.getCause() : earlier;
        if (cause == null) {
            return failure;
        }
        if (failure instanceof TimeoutException && failure.getCause() == null) {
            return new TimeoutException(failure.getMessage()).initCause(cause);
        }
        boolean isClientsTimeout =
                failure.getCause() instanceof SocketTimeoutException
                        || failure.getClass()
                                .getSimpleName()
                                .equals("RedisCommandTimeoutException");
        return isClientsTimeout ? cause : failure;
    }

    /** Returns whether a subscription failed for a reason that a new connection does not change. */
    public static boolean isRefusal(Throwable failure) {
        return hasCode(failure, REFUSALS) || failure instanceof UnsupportedOperationException;
    }

    /** Returns a failure and its causes, outermost first. */
    public static Stream<Throwable> causes(Throwable failure) {
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES);
    }

    public static Throwable unwrap(Throwable failure) {
        return failure instanceof CompletionException && failure.getCause() != null
                ? failure.getCause()
                : failure;
    }

    /** Returns whether the server, or a node of a quorum, has refused a lease as too long. */
    public static boolean isTtlRefusal(Throwable failure) {
        return ttlRefusals(failure).findAny().isPresent();
    }

    /** Returns the lowest limit that such a refusal names, in nanoseconds. */
    public static OptionalLong namedMaxTtl(Throwable failure) {
        return ttlRefusals(failure)
                .map(match -> match.group(1))
                .mapToLong(millis -> TimeUnit.MILLISECONDS.toNanos(Long.parseLong(millis)))
                .min();
    }

    /** Ends the message for an expired lease, so that a ttl in the wrong unit shows. */
    public static String ttlSuffix(long ttl) {
        return " (ttl " + Protocol.millis(ttl) + " ms)";
    }

    public static boolean isUnknownCommand(Throwable failure) {
        return String.valueOf(failure.getMessage()).startsWith("ERR unknown command");
    }

    /** Puts a failure and its causes into words. */
    public static String describe(Throwable failure) {
        return causes(failure)
                .map(cause -> Objects.requireNonNullElse(cause.getMessage(), cause.toString()))
                .distinct()
                .collect(Collectors.joining(": "));
    }

    private static Stream<MatchResult> ttlRefusals(Throwable failure) {
        return causes(failure)
                .filter(cause -> Set.of("ERR", "NOQUORUM").contains(code(cause)))
                // That error quotes the key, which may have any text.
                .filter(cause -> !isUnknownCommand(cause))
                .flatMap(cause -> TTL_REFUSAL.matcher(cause.getMessage()).results());
    }

    private static boolean hasCode(Throwable failure, Set<String> codes) {
        return causes(failure).map(Errors::code).anyMatch(codes::contains);
    }
}
