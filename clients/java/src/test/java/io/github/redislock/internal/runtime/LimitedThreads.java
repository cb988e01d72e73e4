package io.github.redislock.internal.runtime;

import java.util.concurrent.Semaphore;

/** The real scheduler, with threads that fail to start as they do under {@code ulimit -u}. */
public final class LimitedThreads {
    private LimitedThreads() {}

    /**
     * Returns a scheduler in which each running thread takes a permit. Without a free permit,
     * starting a thread fails.
     */
    public static Scheduler scheduler(Semaphore permits) {
        return new SystemScheduler(task -> {
            if (!permits.tryAcquire()) {
                throw new OutOfMemoryError("unable to create native thread");
            }
            return SystemScheduler.daemon(
                    "io",
                    () -> {
                        try {
                            task.run();
                        } finally {
                            permits.release();
                        }
                    });
        });
    }
}
