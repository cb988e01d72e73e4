package io.github.redislock.internal.api.annotation;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.temporal.Temporal;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * Decides which values may be part of a key, and formats them. A value's text must be the same in
 * every process. An object with the default {@code toString}, for example, would give each call a
 * different lock.
 */
final class KeyValues {
    static final String REMEDY =
            "a key takes text, numbers, booleans, UUIDs, enums and the times of java.time. Name"
                    + " such a property, as in #{#order.id}, or lock a collection with"
                    + " RedisLocks.getMultiLock";

    /**
     * A {@link BigDecimal} with a larger scale keeps its exponent. Written out, a short argument
     * such as 1e999999999 would become a huge key.
     */
    private static final int MAX_PLAIN_SCALE = 100;

    private static final List<Class<?>> TYPES =
            List.of(
                    CharSequence.class,
                    Character.class,
                    Boolean.class,
                    Byte.class,
                    Short.class,
                    Integer.class,
                    Long.class,
                    Float.class,
                    Double.class,
                    BigInteger.class,
                    BigDecimal.class,
                    UUID.class,
                    Enum.class,
                    Temporal.class);

    private KeyValues() {}

    /**
     * Returns whether a parameter with this declared type could hold a value that {@link #accepts}
     * allows.
     */
    static boolean mayAccept(Class<?> declared) {
        if (Iterable.class.isAssignableFrom(declared) || Map.class.isAssignableFrom(declared)) {
            return false;
        }
        return declared.isPrimitive()
                || declared.isInterface()
                || TYPES.stream()
                        .anyMatch(type ->
                                type.isAssignableFrom(declared) || declared.isAssignableFrom(type));
    }

    static boolean accepts(Object value) {
        return TYPES.stream().anyMatch(type -> type.isInstance(value));
    }

    static String text(Object value) {
        if (value instanceof Enum<?> constant) {
            // An enum's toString may be a translated label.
            return constant.name();
        }
        if (value instanceof BigDecimal number) {
            // Strip trailing zeros, so that 17 from a request and 17.00 from a database name the
            // same lock.
            BigDecimal shortest = number.stripTrailingZeros();
            return Math.abs((long) shortest.scale()) > MAX_PLAIN_SCALE
                    ? shortest.toString()
                    : shortest.toPlainString();
        }
        return value.toString();
    }
}
