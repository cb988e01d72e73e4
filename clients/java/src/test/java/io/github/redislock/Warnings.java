package io.github.redislock;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Collects what the package logs. */
public final class Warnings extends Handler implements AutoCloseable {
    private final Logger logger = Logger.getLogger("io.github.redislock");
    private final List<String> lines = new CopyOnWriteArrayList<>();

    public Warnings() {
        logger.addHandler(this);
    }

    /** Keeps the warnings off the console until {@link #close}, for a test that causes many. */
    Warnings only() {
        logger.setUseParentHandlers(false);
        return this;
    }

    public long count(String text) {
        return lines.stream().filter(line -> line.contains(text)).count();
    }

    public void await(String text) throws Exception {
        ServerProcess.waitUntil("it logs " + text, () -> count(text) > 0);
    }

    @Override
    public void publish(LogRecord record) {
        lines.add(record.getMessage());
    }

    @Override
    public void flush() {}

    @Override
    public void close() {
        logger.removeHandler(this);
        logger.setUseParentHandlers(true);
    }
}
