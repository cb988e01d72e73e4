package io.github.redislock.internal.adapter.spring;

import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.composite.CompositeMeterRegistry;

import java.util.Set;

/** Classifies meter registries. It is a class of its own because Micrometer is optional. */
final class MeterRegistries {
    /**
     * The packages of the registries that read gauges only on request. Those that push have no
     * common type: StatsD's and Graphite's do not extend {@code PushMeterRegistry}.
     */
    private static final Set<String> PASSIVE =
            Set.of(
                    "io.micrometer.core.instrument.simple",
                    "io.micrometer.jmx",
                    "io.micrometer.prometheus",
                    "io.micrometer.prometheusmetrics");

    private MeterRegistries() {}

    static boolean mayReadGaugesOnClose(Object bean) {
        if (bean instanceof CompositeMeterRegistry composite) {
            return composite.getRegistries().stream()
                    .anyMatch(MeterRegistries::mayReadGaugesOnClose);
        }
        return bean instanceof MeterRegistry && !PASSIVE.contains(bean.getClass().getPackageName());
    }
}
