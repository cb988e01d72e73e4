package io.github.redislock.internal.adapter.spring;

import io.github.redislock.internal.runtime.Log;

import org.springframework.beans.factory.BeanFactory;

/** Lets warnings reach a Boot application's log during the JVM's shutdown. */
public final class BootLogging {
    private BootLogging() {}

    /** Does nothing unless Boot has configured logging, since the application may yet do that. */
    public static void prepareForShutdown(BeanFactory beans) {
        String system = System.getProperty("org.springframework.boot.logging.LoggingSystem");
        if (beans.containsBean("springBootLoggingSystem") && !"none".equals(system)) {
            Log.prepareForShutdown();
        }
    }
}
