// Publishes lock events on diagnostics channels. Node.js keeps one channel per name, so the ESM and
// the CommonJS build have the same subscribers.

import { AsyncResource } from "node:async_hooks";
import { channel } from "node:diagnostics_channel";
import { LockError } from "../protocol/errors.js";
import { eventQueue } from "./event-queue.js";

/** A call has finished waiting for a key. Published on `redis-lock-client:acquisition`. */
export interface AcquisitionEvent {
  readonly type: "acquisition";
  /** The lock's key, without the Redis client's key prefix. */
  readonly key: string;
  /** How long the call waited, in milliseconds. */
  readonly duration: number;
  /** The fencing token, if the lock was granted. */
  readonly token: number | undefined;
  /** `cancelled` means that the caller's `signal` aborted. A full queue counts as `error`. */
  readonly outcome: "granted" | "busy" | "deadlock" | "cancelled" | "error";
  /** The error that ended the wait, unless the lock was granted. */
  readonly error: unknown;
}

/** This process has stopped holding a key. Published on `redis-lock-client:hold`. */
export interface HoldEvent {
  readonly type: "hold";
  /** The lock's key, without the Redis client's key prefix. */
  readonly key: string;
  /** How long the lock was held, in milliseconds. */
  readonly duration: number;
  /** The fencing token of the hold. */
  readonly token: number;
  /** `abandoned` means that the release failed, so the lock may stay taken until it expires. */
  readonly outcome: "released" | "lost" | "exported" | "abandoned";
  /** Why the lock was lost, or why its release failed. */
  readonly cause: string | undefined;
}

/** An event that a listener of `addListener` receives. `type` tells the two kinds apart. */
export type LockEvent = AcquisitionEvent | HoldEvent;

export const acquisitions = channel("redis-lock-client:acquisition");
export const holds = channel("redis-lock-client:hold");

export function reportGrant(key: string, duration: number, token: number): void {
  eventQueue.publish(acquisitions, {
    type: "acquisition",
    key,
    duration,
    token,
    outcome: "granted",
    error: undefined,
  } satisfies AcquisitionEvent);
}

/** Reports an acquisition that got no lock. `signal` is the one that the caller passed. */
export function reportFailure(
  key: string,
  duration: number,
  error: unknown,
  signal?: AbortSignal,
): void {
  if (!acquisitions.hasSubscribers) return;
  eventQueue.publish(acquisitions, {
    type: "acquisition",
    key,
    duration,
    token: undefined,
    outcome: outcomeOf(error, signal),
    error,
  } satisfies AcquisitionEvent);
}

function outcomeOf(error: unknown, signal: AbortSignal | undefined): AcquisitionEvent["outcome"] {
  if (signal?.aborted && error === signal.reason) return "cancelled";
  const code = error instanceof LockError ? error.code : undefined;
  return code === "busy" || code === "deadlock" ? code : "error";
}

/**
 * Reports the end of one hold. It keeps the async context of the call that acquired the lock,
 * because all locks share timers and connections, whose context may be that of any other request.
 */
export class Hold extends AsyncResource {
  constructor(
    private readonly key: string,
    private readonly token: number,
    private readonly grantedAt: number,
  ) {
    super("RedisLockHold");
  }

  /** Publishes the event at once, in the current async context. */
  end(now: number, outcome: HoldEvent["outcome"], cause?: string): void {
    const { key, token } = this;
    const duration = now - this.grantedAt;
    eventQueue.publish(holds, {
      type: "hold",
      key,
      duration,
      token,
      outcome,
      cause,
    } satisfies HoldEvent);
  }

  /** Publishes the event in a later turn of the event loop, in the acquiring call's context. */
  endLater(now: number, outcome: HoldEvent["outcome"], cause?: string): void {
    eventQueue.add(() => this.runInAsyncScope(() => this.end(now, outcome, cause)));
  }
}
