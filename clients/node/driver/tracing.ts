// Sets up OpenTelemetry as an application would, but without an exporter.

import assert from "node:assert/strict";

let spans = 0;

/**
 * Starts tracing. Call it before the Redis library is loaded, or the library is not instrumented.
 */
export function startTracing(load: NodeJS.Require): void {
  const { context, trace } = load("@opentelemetry/api");
  const { AsyncLocalStorageContextManager } = load("@opentelemetry/context-async-hooks");
  const { TracerProvider } = load("@opentelemetry/sdk-trace");
  const { IORedisInstrumentation } = load("@opentelemetry/instrumentation-ioredis");
  const { RedisInstrumentation } = load("@opentelemetry/instrumentation-redis");
  const counter = { onStart: () => spans++, onEnd() {}, forceFlush() {}, shutdown() {} };
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [counter] }));
  new IORedisInstrumentation({ requireParentSpan: false });
  new RedisInstrumentation({ requireParentSpan: false });
}

/**
 * Asserts that spans were created. An instrumentation silently skips client versions that it does
 * not know.
 */
export function assertTraced(): void {
  assert(spans > 0, "the client is not traced");
}
