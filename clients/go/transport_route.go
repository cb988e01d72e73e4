package redislock

import (
	"cmp"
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

// retry repeats a request after transient errors, until ctx or the limit ends. It also reports whether an earlier
// attempt may have taken effect, or still may.
func (r route) retry(ctx context.Context, p priority, limit time.Duration, build func() command) (last result, isRepeat bool) {
	return r.retryWithin(ctx, p, limit, 0, build)
}

// retryWithin is retry for a caller that stops waiting after patience, unless that is 0. In the first round, each
// coordinator but the last gets only its share of that time.
func (r route) retryWithin(
	ctx context.Context, p priority, limit, patience time.Duration, build func() command,
) (last result, isRepeat bool) {
	limited, cancel := withRunningTimeout(ctx, 0, limit)
	defer cancel()
	var cause error
	for pauses, attempts := r.backoff(), 0; limited.Err() == nil; sleep(limited, pauses.next(), nil) {
		if attempts++; patience > 0 && r.isQuorum() && attempts < len(r.quorum.coordinators) {
			share := patience / time.Duration(len(r.quorum.coordinators))
			last = r.quorum.send(limited, p, min(share, limit/4), limit, build())
		} else {
			last = r.attempt(limited, p, limit, build())
		}
		if !isTransient(last.err) {
			return last, isRepeat
		}
		isRepeat = isRepeat || !last.sent.IsZero()
		if last.err != errNoReply {
			cause = last.err
		}
	}
	if ctx.Err() != nil {
		return result{err: withCause(ctx.Err(), cause)}, isRepeat
	}
	return result{err: cmp.Or(cause, errNoReply)}, isRepeat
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
	if r.isQuorum() {
		return nil
	}
	return r.transport.cause(key)
}
