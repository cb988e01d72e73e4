package io.github.redislock.internal.runtime;

import reactor.blockhound.BlockHound;
import reactor.blockhound.integration.BlockHoundIntegration;

/**
 * Tells BlockHound not to report the submission of a task to a JDK executor, or the cancellation of
 * a timer. Each takes a mutex for a moment, which BlockHound reports as blocking when two threads
 * contend for it. Reactor makes the same exception for its own timers. Only BlockHound loads this
 * class.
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
