package redislock

import (
	"context"
	"time"
)

// callTimeout limits the retries of calls such as Inspect and Resume, which have no waiting time or lease to limit
// them.
const callTimeout = attemptTimeout + grace

// A route sends a lock's requests either to a server or to a quorum, so that the lease code need not tell the two
// apart. Exactly one of its fields is set.
type route struct {
	transport *transport
	quorum    *quorum
}

func (r route) isQuorum() bool { return r.quorum != nil }

func (r route) backoff() backoff {
	if r.isQuorum() {
		return backoff{alternatives: len(r.quorum.coordinators) - 1}
	}
	return backoff{}
}

// attempt sends a command once. On a quorum, the attempt times out after a quarter of the available time, to leave time
// for the next coordinator.
func (r route) attempt(ctx context.Context, p priority, available time.Duration, c command) result {
	if r.isQuorum() {
		return r.quorum.send(ctx, p, available/4, available, c)
	}
	return r.transport.send(ctx, p, c)
}

// attemptRenewal sends a renewal once, like attempt. It also logs a warning if the renewal waits too long for a
// connection.
func (r route) attemptRenewal(ctx context.Context, ttl time.Duration, c command) result {
	if r.isQuorum() {
		return r.attempt(ctx, renewing, ttl, c)
	}
	return r.transport.sendRenewal(ctx, ttl, c)
}

// decodeRenewal returns how long the renewed lease is valid according to the reply, or 0 if the lock is lost.
func (r route) decodeRenewal(reply result, length time.Duration) (time.Duration, error) {
	if validity, _ := reply.value.(int64); r.isQuorum() && validity > 0 {
		return min(length, milliseconds(validity)), nil
	}
	if held, err := decodeHeld(reply); !held {
		return 0, err
	}
	return length, nil
}

// outage returns why the key's server cannot be reached. It returns nil if no reason is known, and always on a quorum.
func (r route) outage(key string) error {
	if r.transport == nil {
		return nil
	}
	return r.transport.cause(key)
}
