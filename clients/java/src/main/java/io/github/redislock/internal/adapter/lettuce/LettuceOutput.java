package io.github.redislock.internal.adapter.lettuce;

import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.output.CommandOutput;

import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** Reads a reply of any type as it is: numbers, bytes and lists, with a map as a flat list. */
final class LettuceOutput extends CommandOutput<String, Object, Object> {
    /**
     * Marks the threads that have read a reply, for event loops that the application has named
     * itself.
     */
    static final ThreadLocal<Boolean> READS_REPLIES = ThreadLocal.withInitial(() -> false);

    private record OpenList(List<Object> elements, int size) {}

    private final Deque<OpenList> open = new ArrayDeque<>(0);
    private final AtomicInteger errors = new AtomicInteger();

    LettuceOutput(RedisCodec<String, Object> codec) {
        super(codec, null);
    }

    /** Counts the error replies, of which each redirection is one. */
    int errors() {
        return errors.get();
    }

    /** Forgets the part of a reply that arrived before a connection broke. */
    void reset() {
        open.clear();
    }

    @Override
    public void setError(ByteBuffer message) {
        errors.incrementAndGet();
        super.setError(message);
    }

    @Override
    public void set(long integer) {
        READS_REPLIES.set(true);
        add(integer);
    }

    @Override
    public void set(ByteBuffer buffer) {
        if (buffer == null) {
            add(null);
            return;
        }
        byte[] bytes = new byte[buffer.remaining()];
        buffer.get(bytes);
        add(bytes);
    }

    @Override
    public void set(double number) {
        add(number);
    }

    @Override
    public void set(boolean value) {
        add(value);
    }

    @Override
    public void multi(int count) {
        List<Object> elements = count < 0 ? null : new ArrayList<>();
        add(elements);
        if (count > 0) {
            open.push(new OpenList(elements, count));
        }
    }

    private void add(Object value) {
        OpenList parent = open.peek();
        if (parent == null) {
            output = value;
            return;
        }
        parent.elements().add(value);
        if (parent.elements().size() == parent.size()) {
            open.pop();
        }
    }
}
