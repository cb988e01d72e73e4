package redislock

import (
	"cmp"
	"context"
	"time"
)

// A renewal says why LOCK.RENEW is sent. Its zero value is the renewal that is due.
type renewal struct {
	isClaim   bool
	extension time.Duration
}

func (r renewal) isDue() bool { return r == renewal{} }

// awaitsRenewal needs l.mu.
func (l *lease) awaitsRenewal() bool { return l.holds > 0 && !l.isRenewing && !l.term.due.IsZero() }

// reschedule sets the next tick to the renewal, or to the end of the lease. It needs l.mu.
func (l *lease) reschedule() {
	switch {
	case l.outcome != nil:
	case l.awaitsRenewal():
		l.session.scheduler.schedule(&l.job, l.term.due, max(time.Until(l.term.due)/10, 0))
	default:
		l.session.scheduler.schedule(&l.job, l.term.end, 0)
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
	return withCause(caller.Err(), cmp.Or(l.lastFailure(), err))
}

// renew retries until there is an outcome or ctx ends. A renewal that is due has nobody to report a refusal to, and
// retries after that too.
func (l *lease) renew(ctx context.Context, r renewal) error {
	if r.extension > 0 {
		if !l.extending.take(ctx) {
			return errNoReply
		}
		defer l.extending.give()
	}
	pauses := l.session.backoff()
	for {
		if r.isDue() && l.extending.take(ctx) {
			l.extending.give()
		}
		err := l.attempt(ctx, r)
		if r.extension == 0 && l.followLimit(err) {
			continue
		}
		if err == nil || err == ErrLost || !isTransient(err) && !r.isDue() {
			return err
		}
		l.noteFailure(err)
		l.mu.Lock()
		pause := min(pauses.next(), max(l.term.ttl/10, minBackoff))
		l.mu.Unlock()
		if !sleep(ctx, pause, nil) {
			return err
		}
	}
}

// followLimit makes the next renewal ask for less if the server refused this one, and reports whether to send it at once.
func (l *lease) followLimit(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.term.holder
	h.minHold = l.holdLeft()
	isShorter := l.session.ttlLimit.follow(err, &h)
	l.term.ttl = h.ttl
	// The rest of a minimum hold is always a little shorter than last time, so that alone is no reason to skip the pause.
	return isShorter && h.ttl > h.minHold
}

func (l *lease) attempt(ctx context.Context, r renewal) error {
	if !l.turn.take(ctx) {
		return errNoReply
	}
	defer l.turn.give()
	now := time.Now()
	t, length, err := l.prepare(r, now)
	if length == 0 {
		return err
	}
	token := &countedToken{value: t.token}
	reply := l.session.attemptRenewal(ctx, t.ttl, t.renew(token, length))

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isKept() { // A lost lock stays lost, and the release may have overtaken this renewal.
		return ErrLost
	}
	if !l.session.isQuorum() && (reply.isUnanswered() || token.wasResent()) {
		l.term.cap = l.term.capped(length)
	}
	switch validity, err := l.session.decodeRenewal(reply, length); {
	case err != nil:
		return err
	case validity == 0:
		l.lose(errNotHeld)
		return ErrLost
	case r.extension > 0:
		l.term.followsLimit = false
		l.term.extend(length, reply.sent, validity)
	default:
		l.term.confirm(reply.sent, validity)
	}
	if l.session.isQuorum() && length == t.rest(now) {
		l.term.makeLast()
	}
	l.cause = nil
	l.reschedule()
	return nil
}

// prepare returns the lease to ask for, or 0 if there is nothing to send.
func (l *lease) prepare(r renewal, now time.Time) (t term, length time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.isKept():
		return t, 0, ErrLost
	case r.extension > 0:
		length = max(r.extension, l.holdLeft())
	case l.term.due.IsZero(), r.isClaim && !l.term.isUnclaimed:
		return t, 0, nil
	case r.isDue() && l.term.due.Sub(now) > l.term.ttl/30: // The request that had the turn has made it needless.
		return t, 0, nil
	default:
		length = l.term.renewal(now)
	}
	length = min(length, l.term.rest(now))
	if !l.session.isQuorum() { // Its nodes never shorten a lease.
		l.term.shorten(now, length)
		l.reschedule()
	}
	return l.term, length, nil
}

// restart starts the lease of a grant anew, before any lock has it. It fails with ErrLost if none is running then.
func (r route) restart(ctx context.Context, t *term, limit time.Duration) error {
	token := &countedToken{value: t.token}
	last, isRepeat := r.retry(ctx, renewing, limit, func() command { return t.renew(token, t.ttl) })
	validity, err := r.decodeRenewal(last, t.ttl)
	if err != nil {
		return err
	}
	if !r.isQuorum() && (isRepeat || token.wasResent()) {
		t.cap = t.capped(t.ttl)
	}
	if t.extend(t.ttl, last.sent, validity); !t.isRunning() {
		return ErrLost
	}
	return nil
}
