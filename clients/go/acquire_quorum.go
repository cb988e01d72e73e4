package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	probeInterval = time.Second
	// A connection that waits in BLOCK counts as dead after this many probes in a row have found the lock free, or
	// already granted to the waiting attempt.
	suspiciousProbes = 3
	// An acquisition remembers this many abandoned attempts. Older attempts are released only in the background.
	rememberedAttempts = 8
)

// A quorumAcquisition is one call of Acquire over a quorum.
type quorumAcquisition struct {
	settings
	*session
	deadline time.Time
	granted  *term
	// cause is the last error, other than errNoReply, since a coordinator last answered that the lock is taken.
	cause     error
	abandoned []holder // The most recent attempts that failed but may have been granted the lock.
	cleanUps  sync.WaitGroup
}

func (a *quorumAcquisition) run(ctx context.Context) (*term, error) {
	if slices.Contains(a.mode, "LIMIT") {
		return nil, fmt.Errorf("redislock: %w: a quorum cannot keep a Limit", errors.ErrUnsupported)
	}
	a.deadline = time.Now().Add(min(a.wait, maxTime))
	if a.wait > 0 {
		shared := a.quorum.join(a.key)
		defer a.quorum.leave(a.key)
		waiting, cancel := context.WithDeadline(ctx, a.deadline)
		defer cancel()
		if shared.head.take(waiting) {
			defer shared.head.give()
			return a.repeat(ctx, shared)
		}
		// The wait ended in the local queue. Report ErrBusy only if a coordinator has said that the lock is taken.
		// Otherwise, ask a coordinator now.
		if shared.isContended.Load() {
			return nil, ErrBusy
		}
	}
	return a.repeat(ctx, &localQueue{})
}

func (a *quorumAcquisition) rest() time.Duration { return roundUp(time.Until(a.deadline)) }

func (a *quorumAcquisition) repeat(ctx context.Context, queue *localQueue) (*term, error) {
	ctx, cancel := withRunningTimeout(ctx, a.rest(), a.grace())
	defer cancel()
	for pauses, failures := a.backoff(), 0; ctx.Err() == nil; {
		began := time.Now()
		t, err := a.ask(ctx, queue.isContended.Load() && a.rest() > 0, pauses.untried())
		// The lock is taken, but its holder may be an abandoned attempt of this same call. Release those, and ask
		// again.
		if t == nil && err == nil && len(a.abandoned) > 0 {
			if err = a.releaseAbandoned(ctx); err == nil {
				continue
			}
		}
		switch {
		case t != nil:
			a.granted = t
			return t, nil
		case err == nil && a.rest() == 0:
			return nil, ErrBusy
		case err == nil:
			a.cause, pauses, failures = nil, a.backoff(), 0
			queue.isContended.Store(true)
		case a.ttlLimit.follow(err, &a.holder):
		case !isTransient(err):
			return nil, err
		case ctx.Err() != nil:
			a.cause = cmp.Or(a.cause, lastFailure(nil, err))
		default:
			queue.isContended.Store(false)
			a.cause = lastFailure(a.cause, err)
			if failures++; failures > len(a.quorum.coordinators) && a.rest() > 0 {
				a.quorum.outage.report(ctx, began, cmp.Or(a.cause, err))
			}
			sleep(ctx, pauses.next(), nil)
		}
	}
	return nil, cmp.Or(a.cause, errNoReply)
}

func (a *quorumAcquisition) releaseAbandoned(ctx context.Context) error {
	for ; len(a.abandoned) > 0; a.abandoned = a.abandoned[1:] {
		if _, err := decodeHeld(a.attempt(ctx, releasing, a.ttl, a.abandoned[0].release(0))); err != nil {
			return err
		}
	}
	return nil
}

// share returns the timeout for an attempt that does not block. The remaining time is divided among the untried
// coordinators, so that an unresponsive one leaves time for the others. The last one gets the full attempt timeout.
func (a *quorumAcquisition) share(ctx context.Context, untried int) time.Duration {
	if untried == 1 {
		return attemptTimeout
	}
	left := time.Until(a.deadline) + a.grace()
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return left / time.Duration(untried)
}

// ask sends one LOCK.QACQUIRE, and returns (nil, nil) if the lock is taken. The request is not safe to resend. Each
// attempt therefore has a unique owner, by which its grant can be released if the reply is lost.
func (a *quorumAcquisition) ask(ctx context.Context, blocks bool, untried int) (*term, error) {
	h := a.holder
	h.owner += ":" + randomID()
	c := append(command{"LOCK.ACQUIRE", h.key, h.owner, h.ttl.Milliseconds()}, a.mode...)
	to := a.quorum.current.Load()
	var r result
	if blocks {
		r = a.block(ctx, to, h.owner, c)
	} else {
		r = a.quorum.send(ctx, acquiring, a.share(ctx, untried), h.ttl, c)
	}
	if isNil(r.err) {
		return nil, nil
	}
	if errorCode(r.err) == "NOQUORUM" && isTransient(r.err) {
		a.quorum.stranded.add(h)
	}
	t, err := a.accept(ctx, h, r, blocks)
	if err != nil && (r.err == nil || r.isUnanswered()) {
		answeredBy := a.abandon(ctx, h)
		if r.isUnanswered() {
			a.keepReleasing(ctx, h, to, answeredBy)
		}
		a.abandoned = append(a.abandoned[max(len(a.abandoned)-rememberedAttempts+1, 0):], h)
	}
	return t, err
}

// accept turns a reply into a term. The lease is counted from when the request was sent, because the reply may have
// been delayed. Time spent waiting for the lock thus uses up the lease, and accept then renews it before the caller
// gets the lock.
func (a *quorumAcquisition) accept(ctx context.Context, h holder, r result, hasWaited bool) (*term, error) {
	token, validity, err := decodeQuorumGrant(r)
	if err != nil {
		return nil, err
	}
	t := confirmedTerm(h, token, r.sent, min(validity, h.ttl))
	if time.Since(r.sent) < h.ttl/3 && t.isRunning() && !(h.isFixed && hasWaited) {
		return t.limited(time.Now()), nil
	}
	switch err := a.restart(ctx, t, min(h.ttl, callTimeout)); err {
	case nil:
		return t.limited(time.Now()), nil
	case ErrLost:
		return nil, withTTL(errSlowLink, h.ttl)
	default:
		return nil, err
	}
}

func (a *quorumAcquisition) block(ctx context.Context, to *coordinator, owner string, c command) result {
	timeout := max(a.rest().Milliseconds(), 1)
	if a.wait >= maxTime {
		timeout = 0
	}
	blocked, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(a.probe(blocked, to, owner)) }()
	r := to.call(blocked, append(c, "BLOCK", timeout))
	if ctx.Err() == nil {
		a.cause = lastFailure(a.cause, context.Cause(blocked))
	}
	a.quorum.observe(ctx, to, r)
	return r
}

// probe polls the lock's state while a request waits in BLOCK, and returns an error once that request cannot be
// expected to get a reply. A timeout could not detect this, because a healthy wait is silent too.
func (a *quorumAcquisition) probe(ctx context.Context, to *coordinator, owner string) error {
	isOwn := func(h Holder) bool { return h.Owner == owner }
	for suspicious := 0; suspicious < suspiciousProbes && sleep(ctx, probeInterval, nil); {
		switch info, err := a.quorum.probe(ctx, to, a.key); {
		case isTransient(err):
			return err
		case err == nil && (!info.Locked || slices.ContainsFunc(info.Holders, isOwn)):
			suspicious++
		default:
			suspicious = 0
		}
	}
	return errNoReply
}

// abandon releases, in the background, any grant that the attempt h may have received. If the first release request
// gets a final reply, the current coordinator is stored in answeredBy.
func (a *quorumAcquisition) abandon(ctx context.Context, h holder) (answeredBy *atomic.Pointer[coordinator]) {
	ctx = context.WithoutCancel(ctx)
	answeredBy = new(atomic.Pointer[coordinator])
	release := func() command { return h.release(0) }
	first := retry{route: a.route, priority: releasing, limit: h.ttl, build: release, pauses: a.backoff()}
	a.cleanUps.Add(1)
	first.start(ctx, func(last result, _ bool) {
		defer a.cleanUps.Done()
		if first.attempts == 1 && !isTransient(last.err) {
			answeredBy.Store(a.quorum.current.Load())
		}
		// Release once more later, because the first release may have arrived before the acquire request.
		time.AfterFunc(attemptTimeout, func() { a.retry(ctx, releasing, h.ttl, release) })
	})
	return answeredBy
}

// keepReleasing hands an unanswered attempt to the releaser, which repeats its release for two minutes. That is skipped
// if the caller cancelled the attempt and its coordinator is healthy. A caller can cancel before a probe notices a
// partition, so the coordinator counts as healthy only if it answered the first release.
func (a *quorumAcquisition) keepReleasing(ctx context.Context, h holder, to *coordinator, answeredBy *atomic.Pointer[coordinator]) {
	isCancelled := ctx.Err() != nil && time.Since(a.deadline) < a.grace()
	hasFailed := !isCancelled || a.quorum.current.Load() != to
	time.AfterFunc(attemptTimeout, func() {
		if hasFailed || answeredBy.Load() != to {
			a.quorum.releaser.add(h.release(0))
		}
	})
}

func (a *quorumAcquisition) withdraw(ctx context.Context, done func()) {
	if a.granted != nil {
		a.abandon(ctx, a.granted.holder)
	}
	go func() {
		a.cleanUps.Wait()
		done()
	}()
}

func (a *quorumAcquisition) lastCause() error { return a.cause }
