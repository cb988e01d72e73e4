package io.github.redislock.internal.protocol;

import io.github.redislock.LockException;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Gives structured replies one shape for all clients and both versions of RESP. */
public final class Replies {
    private Replies() {}

    /** Returns the elements of an array, or the names and values of a map in turn. */
    static List<Object> list(Object reply) {
        List<Object> flat = new ArrayList<>();
        for (Object element : as(List.class, reply)) {
            if (element instanceof Map.Entry<?, ?> entry) {
                flat.add(entry.getKey());
                flat.add(entry.getValue());
            } else {
                flat.add(element);
            }
        }
        return flat;
    }

    public static Map<String, Object> map(Object reply) {
        List<Object> flat = list(reply);
        Map<String, Object> fields = new HashMap<>();
        for (int index = 0; index + 1 < flat.size(); index += 2) {
            fields.put(text(flat.get(index)), flat.get(index + 1));
        }
        return fields;
    }

    public static String text(Object reply) {
        return new String(as(byte[].class, reply), StandardCharsets.UTF_8);
    }

    /** Turns all bytes into strings. */
    public static Object decode(Object reply) {
        if (reply instanceof List) {
            return list(reply).stream().map(Replies::decode).toList();
        }
        return reply instanceof byte[] ? text(reply) : reply;
    }

    static <T> T as(Class<T> type, Object reply) {
        if (!type.isInstance(reply)) {
            throw new LockException("unexpected reply: expected a " + type.getSimpleName(), null);
        }
        return type.cast(reply);
    }
}
