package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

var (
	errReleased  = errors.New("redislock: lock was released")
	errReentered = errors.New("redislock: a re-entered lock cannot be exported")
	errNotHeld   = errors.New("the server no longer has it")
	errLimit     = errors.New("its maximum hold is over")
	errFixedEnd  = errors.New("its fixed lease expired")
)

// A lease keeps a grant until it is released, exported or lost.
type lease struct {
	session      *session
	ctx          context.Context // Has the caller's values, and never ends.
	work         context.Context // Ends with the caller's context, or with the outcome as its cause.
	endWork      context.CancelCauseFunc
	renewals     context.Context // Ends when no renewal is wanted any more.
	stopRenewals context.CancelFunc
	ended        chan struct{}
	released     chan struct{} // Closed when the release has finished, which may be after a loss.
	job          job
	holdUntil    time.Time // The end of the minimum hold.
	extending    semaphore // Taken for all attempts of an extension, which replace a renewal that is due.
	turn         semaphore // Taken for each renewal: it replaces the lease, so two must not cross.

	mu         sync.Mutex
	term       term
	holds      int    // How many Locks have not been released.
	outcome    error  // Nil while held; then errReleased, ErrLost, or why the release was refused.
	isRenewing bool   // A goroutine works on the renewal that is due.
	cause      error  // Why the last renewal or release failed.
	onLoss     func() // Must not block.
	loss       error  // Set with ErrLost, which it wraps. Says why.
	logLoss    func() // Set with ErrLost. Logs once.

	onEnd func(leaseEnd) // Called with mu held when outcome is set, so it must not block.
}

// A leaseEnd says how a lease has ended. Its errors are the lease's fields of the same names.
type leaseEnd struct {
	outcome, loss error
	isExported    bool
}

func newLease(ctx context.Context, s *session, t term) *lease {
	l := &lease{
		session:   s,
		ctx:       context.WithoutCancel(ctx),
		ended:     make(chan struct{}),
		released:  make(chan struct{}),
		holdUntil: time.Now().Add(t.minHold),
		extending: make(semaphore, 1),
		turn:      make(semaphore, 1),
		term:      t,
		holds:     1,
	}
	l.work, l.endWork = context.WithCancelCause(ctx)
	l.renewals, l.stopRenewals = context.WithCancel(l.ctx)
	l.job.run = l.tick
	l.mu.Lock()
	l.reschedule()
	l.mu.Unlock()
	if s.memory != nil {
		s.memory.OnLockRevoked(t.token, l.deny)
	}
	return l
}

// state returns nil while the lock is held, and the outcome afterwards.
func (l *lease) state() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld()
	return l.outcome
}

// lossCause reads the clock, and returns nil unless the lock is lost.
func (l *lease) lossCause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld()
	return l.loss
}

// isHeld reads the clock, and ends a lease that has expired. It needs l.mu.
func (l *lease) isHeld() bool {
	switch {
	case l.outcome != nil, l.term.isRunning():
	case l.term.endsAtLimit(time.Now()):
		l.lose(errLimit)
	case l.term.due.IsZero():
		l.lose(withTTL(errFixedEnd, l.term.ttl))
	default:
		failure := cmp.Or(l.cause, l.session.outage(l.term.key), errNoReply)
		l.lose(withTTL(fmt.Errorf("no renewal succeeded before the lease expired: %w", failure), l.term.ttl))
	}
	return l.outcome == nil
}

// isKept is isHeld until the release begins. It needs l.mu.
func (l *lease) isKept() bool { return l.isHeld() && l.holds > 0 }

func (l *lease) holdLeft() time.Duration { return roundUp(time.Until(l.holdUntil)) }

func (l *lease) noteFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cause = lastFailure(l.cause, err)
}

// lastFailure returns why requests fail, if that is known.
func (l *lease) lastFailure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return lastFailure(l.session.outage(l.term.key), l.cause)
}

// whenLost has tell called as a part of the loss, or now if that is over.
func (l *lease) whenLost(tell func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.onLoss = tell; l.outcome == ErrLost {
		tell()
	}
}

// whenEnded calls tell when the lease ends, or at once if it has ended. tell runs with l.mu held, and must not block.
func (l *lease) whenEnded(tell func(leaseEnd)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.onEnd = tell; l.outcome != nil {
		l.tellEnd()
	}
}

// tellEnd calls onEnd, if it is set. The caller must hold l.mu.
func (l *lease) tellEnd() {
	if l.onEnd != nil {
		// An export also ends the lease with errReleased, but unlike a release it leaves holds above zero.
		l.onEnd(leaseEnd{outcome: l.outcome, loss: l.loss, isExported: l.outcome == errReleased && l.holds > 0})
	}
}

// enter adds a hold, and reports whether it could.
func (l *lease) enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isKept() {
		return false
	}
	l.holds++
	return true
}

// settle ends the lease by the server's last word on it.
func (l *lease) settle(wasHeld bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.isHeld():
	case err != nil:
		l.finish(err)
	case wasHeld:
		l.finish(errReleased)
	default:
		l.lose(errNotHeld)
	}
}

// deny records that the server has refused the token, unless the release may have caused that.
func (l *lease) deny() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isKept() {
		l.lose(errNotHeld)
	}
}

// export ends this process's part in the lease, and leaves it on the server.
func (l *lease) export(ctx context.Context) (term, error) {
	if err := l.renewFor(ctx, renewal{isClaim: true}); err != nil {
		return term{}, err
	}
	if !l.turn.take(ctx) {
		return term{}, ctx.Err()
	}
	defer l.turn.give()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.isKept():
		return term{}, ErrLost
	case l.holds > 1:
		return term{}, errReentered
	}
	l.finish(errReleased)
	t := l.term
	t.minHold = min(l.holdLeft(), t.ttl)
	return t, nil
}

// lose needs l.mu.
func (l *lease) lose(cause error) {
	l.loss = fmt.Errorf("%w: %s", ErrLost, cause.Error())
	l.logLoss = sync.OnceFunc(func() {
		slog.WarnContext(l.ctx, fmt.Sprintf("redislock: lock %q was lost: %v", l.term.key, cause))
	})
	if l.onLoss != nil {
		l.onLoss()
	}
	l.finish(ErrLost)
	go l.logLoss() // A slow log handler must not delay other leases.
}

// finish needs l.mu.
func (l *lease) finish(outcome error) {
	l.outcome = outcome
	l.session.scheduler.cancel(&l.job)
	l.stopRenewals()
	l.endWork(outcome)
	close(l.ended)
	l.tellEnd()
}
