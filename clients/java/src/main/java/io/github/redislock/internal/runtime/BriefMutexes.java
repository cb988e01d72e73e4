package io.github.redislock.internal.runtime;

import reactor.blockhound.BlockHound;
import reactor.blockhound.integration.BlockHoundIntegration;

/**
 * Tells BlockHound that handing a task to one of the JDK's executors, or cancelling a timer, is no
 * blocking call. Each takes a mutex for a moment, which BlockHound reports if two threads meet
 * there. Reactor declares the same for its own timers. Only BlockHound loads this class.
 */
public final class BriefMutexes implements BlockHoundIntegration {
    @Override
    public void applyTo(BlockHound.Builder builder) {
        builder.allowBlockingCallsInside(Workers.class.getName(), "start")
                .allowBlockingCallsInside(SystemScheduler.class.getName(), "after")
                .allowBlockingCallsInside(Callbacks.class.getName(), "run")
                .allowBlockingCallsInside(
                        "java.util.concurrent.ScheduledThreadPoolExecutor$DelayedWorkQueue",
                        "remove");
    }
}
