package io.github.redislock.internal.lease;

import io.github.redislock.LockException;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Retry;
import io.github.redislock.internal.transport.Session;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The string form of a held lock, which the packages of all languages share. */
public final class ExportedLock {
    private static final long MAX_NUMBER = (1L << 53) - 1;
    private static final Pattern FORMAT =
            Pattern.compile(
                    String.join(
                            "\\.",
                            "lock1",
                            "(?<where>[sq])",
                            "(?<lease>[rf])",
                            "(?<key>[0-9a-f]*)",
                            "(?<owner>[0-9a-f]+)",
                            "(?<token>[0-9]{1,16})",
                            "(?<ttl>[0-9]{1,16})",
                            "(?<hold>[0-9]{1,16})",
                            "(?<cap>[0-9]{1,16})"));

    private final Session session;
    private final Key key;
    private final String owner;
    private final long token;
    private final long cap;
    private final Settings settings;

    /**
     * Parses a handle, without a request.
     *
     * @throws IllegalArgumentException if the string is not a handle for this kind of session
     */
    public ExportedLock(Session session, String handle) {
        Matcher fields = FORMAT.matcher(handle);
        if (!fields.matches()) {
            throw invalid("it is not what export() returns");
        }
        if (fields.group("where").equals("q") != session.isQuorum()) {
            throw invalid(session.isQuorum() ? "it is not of a quorum" : "it is of a quorum");
        }
        this.session = session;
        key = session.encode(text(fields, "key"));
        owner = text(fields, "owner");
        token = number(fields, "token", 1, MAX_NUMBER);
        cap = number(fields, "cap", 0, MAX_NUMBER);
        settings = settings(fields);
    }

    public String keyName() {
        return key.name();
    }

    public static String format(Session session, Grant grant) {
        Term term = grant.term();
        return String.join(
                ".",
                "lock1",
                session.isQuorum() ? "q" : "s",
                term.isFixed ? "f" : "r",
                hex(grant.key().name()),
                hex(grant.owner()),
                Long.toString(grant.token()),
                millis(term.ttl()),
                millis(term.minimumHoldLeft()),
                millis(term.cap() == Protocol.FOREVER ? 0 : term.cap()));
    }

    /** Starts the lease anew, so that no clocks of two hosts are compared. Blocks. */
    public Grant resume() {
        Retry.Result renewal =
                Retry.call(session, Request.renew(key, owner, token, settings.ttl()));
        long validity = session.validity(renewal.reply(), settings.ttl());
        Term term = Term.ofReply(session.scheduler(), settings, renewal.sent(), validity);
        if (cap > 0) {
            term.capAt(Protocol.nanos(Duration.ofMillis(cap)));
            term.shorten(renewal.sent(), term.cap());
        }
        if (renewal.mayBeRepeated() && !session.isQuorum()) {
            term.capAt(settings.ttl());
        }
        if (term.isOver()) {
            throw new LockException.Lost(
                    key.name(),
                    validity == 0 ? Lease.GONE : "its lease expired before the reply arrived");
        }
        return new Grant(key, owner, token, term);
    }

    private static Settings settings(Matcher fields) {
        long ttl = number(fields, "ttl", 1, MAX_NUMBER);
        Settings renewed =
                Settings.of(Duration.ofMillis(ttl), Duration.ZERO, 1)
                        .withMinimumHold(Duration.ofMillis(number(fields, "hold", 0, ttl)));
        return fields.group("lease").equals("f")
                ? renewed.withFixedLease(renewed.lease())
                : renewed;
    }

    private static String millis(long nanos) {
        return Long.toString(Protocol.millis(nanos));
    }

    private static String hex(String text) {
        return HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8));
    }

    private static String text(Matcher fields, String name) {
        try {
            ByteBuffer bytes = ByteBuffer.wrap(HexFormat.of().parseHex(fields.group(name)));
            return StandardCharsets.UTF_8.newDecoder().decode(bytes).toString();
        } catch (CharacterCodingException | IllegalArgumentException malformed) {
            throw invalid("its " + name + " is not UTF-8 in hexadecimal");
        }
    }

    private static long number(Matcher fields, String name, long min, long max) {
        long number = Long.parseLong(fields.group(name));
        if (number < min || number > max) {
            throw invalid("its " + name + " is out of range");
        }
        return number;
    }

    private static IllegalArgumentException invalid(String reason) {
        return new IllegalArgumentException("cannot resume this handle: " + reason);
    }
}
