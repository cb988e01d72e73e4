package redislock

import (
	"context"
	"time"
)

// A renewal says why LOCK.RENEW is sent. Its zero value is the renewal that is due.
type renewal struct {
	isClaim   bool
	extension time.Duration
}

// awaitsRenewal needs l.mu.
func (l *lease) awaitsRenewal() bool { return l.holds > 0 && !l.isRenewing && !l.grant.due.IsZero() }

// reschedule sets the next tick to the renewal, or to the end of the lease. It needs l.mu.
func (l *lease) reschedule() {
	switch {
	case l.outcome != nil:
	case l.awaitsRenewal():
		l.session.scheduler.schedule(&l.job, l.grant.due, max(time.Until(l.grant.due)/10, 0))
	default:
		l.session.scheduler.schedule(&l.job, l.grant.end, 0)
	}
}

func (l *lease) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isHeld() && l.awaitsRenewal() {
		l.isRenewing = true
		go func() {
			l.renew(l.renewals, renewal{})
			l.mu.Lock()
			defer l.mu.Unlock()
			l.isRenewing = false
			l.reschedule()
		}()
	}
	l.reschedule()
}

// renewFor renews for a caller, whose context can cancel that. The client's hooks still get the values of the lease.
func (l *lease) renewFor(caller context.Context, r renewal) error {
	if caller.Err() != nil {
		return caller.Err()
	}
	ctx, cancel := context.WithCancel(l.renewals)
	defer cancel()
	defer context.AfterFunc(caller, cancel)()
	err := l.renew(ctx, r)
	switch {
	case err == nil, ctx.Err() == nil:
		return err
	case l.renewals.Err() != nil:
		return ErrLost
	}
	return withCause(caller.Err(), err)
}

// renew retries until there is an outcome or ctx ends. A renewal that is due has nobody to report a refusal to, and
// retries after that too.
func (l *lease) renew(ctx context.Context, r renewal) error {
	pauses := l.session.backoff()
	for {
		err := l.attempt(ctx, r)
		if err == nil || err == ErrLost || !isTransient(err) && r != (renewal{}) {
			return err
		}
		l.mu.Lock()
		if err != errNoReply {
			l.cause = err
		}
		pause := min(pauses.next(), max(l.grant.ttl/10, minBackoff))
		l.mu.Unlock()
		if !sleep(ctx, pause, nil) {
			return err
		}
	}
}

func (l *lease) attempt(ctx context.Context, r renewal) error {
	if !l.turn.take(ctx) {
		return errNoReply
	}
	defer l.turn.give()
	g, length, err := l.prepare(r)
	if length == 0 {
		return err
	}
	token := &countedToken{value: g.token}
	reply := l.session.attempt(ctx, renewing, g.ttl, g.renew(token, length))

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isKept() { // A lost lock stays lost, and the release may have overtaken this renewal.
		return ErrLost
	}
	if !l.session.isQuorum() && (reply.isUnanswered() || token.wasResent()) {
		l.grant.cap = l.grant.capped(length)
	}
	switch validity, err := l.session.decodeRenewal(reply, length); {
	case err != nil:
		return err
	case validity == 0:
		l.lose(errNotHeld)
		return ErrLost
	case r.extension > 0:
		l.grant.extend(length, reply.sent, validity)
	default:
		l.grant.confirm(reply.sent, validity)
	}
	l.cause = nil
	l.reschedule()
	return nil
}

// prepare returns the lease to ask for, or 0 if there is nothing to send.
func (l *lease) prepare(r renewal) (g grant, length time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	switch {
	case !l.isKept():
		return g, 0, ErrLost
	case r.extension > 0:
		length = max(r.extension, l.holdLeft())
	case l.grant.due.IsZero(), r.isClaim && !l.grant.isUnclaimed:
		return g, 0, nil
	default:
		length = l.grant.renewal(now)
	}
	if !l.session.isQuorum() { // Its nodes never shorten a lease.
		l.grant.shorten(now, length)
		l.reschedule()
	}
	return l.grant, length, nil
}
