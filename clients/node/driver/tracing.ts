// OpenTelemetry as applications set it up, but without an exporter.

import assert from "node:assert/strict";

let spans = 0;

/** Must run before the Redis client is loaded. */
export function startTracing(load: NodeJS.Require): void {
  const { NodeTracerProvider } = load("@opentelemetry/sdk-trace-node");
  const { IORedisInstrumentation } = load("@opentelemetry/instrumentation-ioredis");
  const { RedisInstrumentation } = load("@opentelemetry/instrumentation-redis");
  const counter = { onStart: () => spans++, onEnd() {}, forceFlush() {}, shutdown() {} };
  new NodeTracerProvider({ spanProcessors: [counter] }).register();
  new IORedisInstrumentation({ requireParentSpan: false });
  new RedisInstrumentation({ requireParentSpan: false });
}

/** An instrumentation skips, in silence, a version of the client that it does not know. */
export function assertTraced(): void {
  assert(spans > 0, "the client is not traced");
}
