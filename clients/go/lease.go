package redislock

import (
	"cmp"
	"container/list"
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
	errRestarted = errors.New("the server has restarted, and may have lost its guarded writes")
	errLimit     = errors.New("its maximum hold is over")
	errFixedEnd  = errors.New("its fixed lease expired")
)

// A lease tracks and renews a granted lock until the lock is released, exported or lost.
type lease struct {
	session      *session
	ctx          context.Context // Carries the values of the caller's context, but is never cancelled.
	caller       context.Context // The context of the acquisition, from which newWork derives.
	renewals     context.Context // Cancelled when the lease no longer needs renewals.
	stopRenewals context.CancelFunc
	ended        chan struct{}
	released     chan struct{} // Closed when the release has finished, even if the lock was lost before.
	job          job
	holdUntil    time.Time // The time until which HoldAtLeast keeps the lock taken.
	// extending is held by Extend across all its retries. A scheduled renewal waits for it, since the extension may
	// make that renewal unnecessary.
	extending semaphore
	// turn is held during each LOCK.RENEW. A renewal overwrites the expiry on the server, so only one may be in flight.
	turn semaphore

	mu    sync.Mutex
	term  term
	holds int       // The number of Lock values that share this lease and are not released.
	works list.List // The context.CancelCauseFunc of each result of newWork that is still in use.
	// outcome is nil while the lock is held. Then it is errReleased, ErrLost, or the error of a refused release.
	outcome    error
	isRenewing bool   // Whether a goroutine is running the scheduled renewal.
	cause      error  // Why the last renewal or release failed.
	onLoss     func() // Called with mu held when the lock is lost, so it must not block.
	loss       error  // Says why the lock was lost, and wraps ErrLost. Nil until the lock is lost.
	logLoss    func() // Logs the loss on its first call only. Nil until the lock is lost.

	onEnd func(leaseEnd) // Called with mu held when outcome is set, so it must not block.
}

// A leaseEnd says how a lease has ended. outcome, loss and ended are copies of the lease's fields.
type leaseEnd struct {
	outcome, loss error
	ended         <-chan struct{}
	isExported    bool
}

func newLease(ctx context.Context, s *session, t term) *lease {
	l := &lease{
		session:   s,
		ctx:       context.WithoutCancel(ctx),
		caller:    ctx,
		ended:     make(chan struct{}),
		released:  make(chan struct{}),
		holdUntil: time.Now().Add(t.minHold),
		extending: make(semaphore, 1),
		turn:      make(semaphore, 1),
		term:      t,
		holds:     1,
	}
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

// newWork returns the context for the work of one hold. It is cancelled with the caller's context, by endWork, or when
// the lease ends. In that case its cause is outcome.
func (l *lease) newWork() (_ context.Context, entry *list.Element) {
	work, cancel := context.WithCancelCause(l.caller)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.outcome != nil {
		cancel(l.outcome)
	}
	return work, l.works.PushBack(cancel)
}

// endWork cancels a context from newWork as released, so that a later loss is not reported to its work.
func (l *lease) endWork(entry *list.Element) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.works.Remove(entry).(context.CancelCauseFunc)(errReleased)
}

// state checks the lease against the clock. It returns nil while the lock is held, and l.outcome afterwards.
func (l *lease) state() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld()
	return l.outcome
}

// lossCause checks the lease against the clock, and returns why the lock was lost, or nil if it was not lost.
func (l *lease) lossCause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld()
	return l.loss
}

// isHeld reports whether the lock is still held. If the lease has expired by now, isHeld first marks the lock as lost.
// The caller must hold l.mu.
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

// isKept reports whether the lock is held and its release has not begun. The caller must hold l.mu.
func (l *lease) isKept() bool { return l.isHeld() && l.holds > 0 }

func (l *lease) holdLeft() time.Duration { return roundUp(time.Until(l.holdUntil)) }

func (l *lease) noteFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cause = lastFailure(l.cause, err)
}

// lastFailure returns the last known reason why requests for this lease fail, or nil.
func (l *lease) lastFailure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return lastFailure(l.session.outage(l.term.key), l.cause)
}

// whenLost calls tell when the lock is lost, or at once if it is lost already. tell runs with l.mu held.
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
		l.onEnd(leaseEnd{outcome: l.outcome, loss: l.loss, ended: l.ended, isExported: l.outcome == errReleased && l.holds > 0})
	}
}

// enter counts a re-entry. It reports false if the lock is no longer held or is being released.
func (l *lease) enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isKept() {
		return false
	}
	l.holds++
	return true
}

// settle ends the lease according to the result of its release, unless the lease has ended already.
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

// deny marks the lock as lost because the server no longer accepts its token. It does nothing once the release has
// begun, because the release itself may be the reason.
func (l *lease) deny() { l.denyBecause(errNotHeld) }

func (l *lease) denyBecause(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isKept() {
		l.lose(cause)
	}
}

// export stops maintaining the lease in this process without releasing the lock on the server. It returns the term from
// which another process can resume the lock.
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

// lose marks the lock as lost for the given reason, notifies the work and logs the loss. The caller must hold l.mu.
func (l *lease) lose(cause error) {
	l.loss = fmt.Errorf("%w: %s", ErrLost, cause.Error())
	l.logLoss = sync.OnceFunc(func() {
		slog.WarnContext(l.ctx, fmt.Sprintf("redislock: lock %q was lost: %v", l.term.key, cause))
	})
	l.finish(ErrLost)
	go l.logLoss() // Log on another goroutine, so that a slow log handler does not delay other leases.
}

// finish ends the lease with the given outcome: it stops the renewals and cancels the work's context. The caller must
// hold l.mu.
func (l *lease) finish(outcome error) {
	l.outcome = outcome
	// Queue the event before the work hears of the end, because the work may call Close at once.
	l.tellEnd()
	if outcome == ErrLost && l.onLoss != nil {
		l.onLoss()
	}
	l.session.scheduler.cancel(&l.job)
	l.stopRenewals()
	for entry := l.works.Front(); entry != nil; entry = entry.Next() {
		entry.Value.(context.CancelCauseFunc)(outcome)
	}
	close(l.ended)
}
