package io.github.redislock.internal.acquire;

import io.github.redislock.internal.lease.Grant;
import io.github.redislock.internal.lease.Term;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.runtime.Scheduler;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A notification that carries the grant.
 *
 * @param span for how many nanoseconds after the start of the place the server keeps the grant
 * @param received when the notification arrived
 */
record Announcement(long token, long span, long received) {
    private static final Pattern FORMAT = Pattern.compile("[^ ]+ (\\d{1,18}) (\\d{1,18})(?: |\\z)");
    private static final long ROUNDING = TimeUnit.MILLISECONDS.toNanos(3);

    /** Returns nothing for a notification that only means "ask again". */
    static Optional<Announcement> parse(String message, long received) {
        Matcher words = FORMAT.matcher(message);
        if (!words.lookingAt()) {
            return Optional.empty();
        }
        long token = Long.parseLong(words.group(1));
        long span = Protocol.nanos(Duration.ofMillis(Long.parseLong(words.group(2))));
        return token == 0 ? Optional.empty() : Optional.of(new Announcement(token, span, received));
    }

    /**
     * Returns the grant, unless a third of its lease may have passed.
     *
     * @param firstSent when the id was first sent. No place is older, whereas counting from a later
     *     request would revive an expired grant whose notification is late
     */
    Optional<Grant> toGrant(
            Scheduler scheduler, long firstSent, Key key, String owner, Settings settings) {
        long now = scheduler.now();
        long ttl = settings.ttl();
        long left = Math.min(firstSent - now + span / 100 * 99 - ROUNDING, received - now + ttl);
        if (left < ttl / 3 * 2) {
            return Optional.empty();
        }
        return Optional.of(
                new Grant(
                        key,
                        owner,
                        token,
                        Term.ofNotification(scheduler, settings, received, now + left)));
    }
}
