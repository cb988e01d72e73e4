"""Starts real tracers as an application does, except that they send nothing."""


def start_sentry():
    import sentry_sdk
    from sentry_sdk.integrations.redis import RedisIntegration
    from sentry_sdk.transport import Transport

    class Nowhere(Transport):
        def capture_envelope(self, envelope):
            pass

    # Sentry would otherwise import Django and Celery, which only other tests need, at each start.
    sentry_sdk.init(
        dsn="http://key@127.0.0.1/1",
        transport=Nowhere,
        auto_enabling_integrations=False,
        integrations=[RedisIntegration()],
    )


def start_opentelemetry():
    from opentelemetry.instrumentation.redis import RedisInstrumentor
    from opentelemetry.trace import NoOpTracerProvider

    RedisInstrumentor().instrument(tracer_provider=NoOpTracerProvider())
