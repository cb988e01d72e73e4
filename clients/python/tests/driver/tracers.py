"""Starts real tracers as an application does, except that they send nothing."""


def start_sentry():
    import sentry_sdk
    from sentry_sdk.transport import Transport

    class Nowhere(Transport):
        def capture_envelope(self, envelope):
            pass

    sentry_sdk.init(dsn="http://key@127.0.0.1/1", transport=Nowhere)


def start_opentelemetry():
    from opentelemetry.instrumentation.redis import RedisInstrumentor
    from opentelemetry.trace import NoOpTracerProvider

    RedisInstrumentor().instrument(tracer_provider=NoOpTracerProvider())
