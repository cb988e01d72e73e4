package io.github.redislock.internal.adapter;

import java.lang.reflect.Field;
import java.util.Optional;
import java.util.function.Supplier;

/**
 * Reads what Redis clients have no getter for in some supported version. The conformance suite runs
 * every use against the table of versions.
 */
public final class PrivateName {
    private PrivateName() {}

    /**
     * Follows a path of fields. Returns nothing if one is missing, inaccessible or null, or the
     * type differs.
     */
    public static <T> Optional<T> read(Object root, Class<T> type, String... path) {
        return find(root, path).filter(type::isInstance).map(type::cast);
    }

    /**
     * Looks a field up once, for reading it often. The supplier returns null if there is no such
     * field.
     */
    public static Supplier<Object> reader(Object target, String name) {
        for (Class<?> type = target.getClass(); type != null; type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (field.getName().equals(name) && field.trySetAccessible()) {
                    return () -> get(field, target);
                }
            }
        }
        return () -> null;
    }

    private static Optional<Object> find(Object root, String... path) {
        Optional<Object> found = Optional.ofNullable(root);
        for (String name : path) {
            found = found.map(target -> reader(target, name).get());
        }
        return found;
    }

    private static Object get(Field field, Object target) {
        try {
            return field.get(target);
        } catch (IllegalAccessException impossible) {
            throw new IllegalStateException(impossible);
        }
    }
}
