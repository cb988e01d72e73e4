package redislock

import (
	"context"
	"time"
)

// callTimeout limits the retries of calls that have neither a wait nor a lease.
const callTimeout = attemptTimeout + grace

// A route hides from a held lock whether it is on a server or on a quorum. One of its fields is set.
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

// attempt sends a command once. A coordinator gets a part of the available time, to leave some for the next one.
func (r route) attempt(ctx context.Context, p priority, available time.Duration, c command) result {
	if r.isQuorum() {
		return r.quorum.send(ctx, p, available/4, available, c)
	}
	return r.transport.send(ctx, p, c)
}

// attemptRenewal is like attempt for the renewal of a held lock. It logs a warning if renewals are falling behind.
func (r route) attemptRenewal(ctx context.Context, ttl time.Duration, c command) result {
	if r.isQuorum() {
		return r.attempt(ctx, renewing, ttl, c)
	}
	return r.transport.sendRenewal(ctx, ttl, c)
}

// decodeRenewal returns the validity of a renewal, or 0 if the lock is lost.
func (r route) decodeRenewal(reply result, length time.Duration) (time.Duration, error) {
	if validity, _ := reply.value.(int64); r.isQuorum() && validity > 0 {
		return min(length, milliseconds(validity)), nil
	}
	if held, err := decodeHeld(reply); !held {
		return 0, err
	}
	return length, nil
}

// outage returns why the server of a key is out of reach, if that is known.
func (r route) outage(key string) error {
	if r.transport == nil {
		return nil
	}
	return r.transport.cause(key)
}
