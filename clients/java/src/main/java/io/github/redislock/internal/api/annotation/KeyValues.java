package io.github.redislock.internal.api.annotation;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.temporal.Temporal;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * The values that can be part of a key: those whose text is the same in every process. An object
 * with the default {@code toString} would give each call a lock of its own.
 */
final class KeyValues {
    static final String REMEDY =
            "a key takes text, numbers, booleans, UUIDs, enums and the times of java.time. Name"
                    + " such a property, as in #{#order.id}, or lock a collection with"
                    + " RedisLocks.getMultiLock";

    /** Beyond this, a short argument such as 1e999999999 would become a huge key. */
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

    /** Whether a parameter of this type can have an acceptable value. */
    static boolean mayAccept(Class<?> declared) {
        if (Iterable.class.isAssignableFrom(declared) || Map.class.isAssignableFrom(declared)) {
            return false;
        }
        return declared.isPrimitive()
                || declared.isInterface()
                || TYPES.stream()
                        .anyMatch(
                                type ->
                                        type.isAssignableFrom(declared)
                                                || declared.isAssignableFrom(type));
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
            // A database returns 17.00 for the 17 of a request.
            BigDecimal shortest = number.stripTrailingZeros();
            return Math.abs((long) shortest.scale()) > MAX_PLAIN_SCALE
                    ? shortest.toString()
                    : shortest.toPlainString();
        }
        return value.toString();
    }
}
