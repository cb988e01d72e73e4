package redislock

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A Lock is held until [Lock.Release], unless it is lost. It belongs to no goroutine, and is safe for concurrent use.
type Lock struct {
	locks   *Locks // Keeps the session shared.
	lease   *lease
	work    context.Context
	endWork context.CancelCauseFunc
	leave   func() (isLast bool, err error) // Ends this hold once.
	hasLeft atomic.Bool                     // This hold has ended, and others went on.

	failoverTimeout time.Duration // Zero if it is not set.
	reporter        *holdReporter // Shared by all holds of the lease. Nil if there were no listeners at the grant.
}

// newLock starts the lease of a grant. The caller must call [Lock.reportGrant] next.
func newLock(ctx context.Context, locks *Locks, t term) *Lock {
	l := newHold(locks, newLease(ctx, locks.session, t))
	l.reporter = newHoldReporter(&locks.listeners, l.lease)
	return l
}

func newHold(locks *Locks, lease *lease) *Lock {
	work, endWork := context.WithCancelCause(lease.work)
	l := &Lock{locks: locks, lease: lease, work: workContext{work, lease}, endWork: endWork}
	l.leave = sync.OnceValues(func() (bool, error) { return lease.leave(l.failoverTimeout) })
	return l
}

// Token returns the fencing token: it is higher than that of every holder before.
func (l *Lock) Token() int64 { return l.lease.term.token }

// Held reports whether the lock is neither released nor lost. It reads the clock, and sends nothing.
func (l *Lock) Held() bool { return !l.hasLeft.Load() && l.lease.state() == nil }

// Context returns the context for the work under the lock. It is cancelled when the lock is lost, with
// [ErrLost] as its cause, when the lock is released, and with the context that Acquire got.
func (l *Lock) Context() context.Context { return l.work }

// LossCause returns an error that wraps [ErrLost] and says why the lock was lost, or nil if it was not. It reads the
// clock, sends nothing, and still answers after the release. The other methods return [ErrLost] itself, which programs
// compare with ==.
func (l *Lock) LossCause() error { return l.lease.lossCause() }

// Reenter returns another hold of this lock, or [ErrLost]. It sends nothing. The lock is released with its last hold.
func (l *Lock) Reenter() (*Lock, error) {
	if l.hasLeft.Load() || !l.lease.enter() {
		return nil, ErrLost
	}
	inner := newHold(l.locks, l.lease)
	inner.failoverTimeout, inner.reporter = l.failoverTimeout, l.reporter
	return inner, nil
}

// Extend makes the lease end ttl from now, which may be sooner than before, but neither within [HoldAtLeast] nor
// beyond [HoldAtMost]. A renewed lock goes on with this TTL.
//
// Extend retries until the lease ends, and then returns [ErrLost].
func (l *Lock) Extend(ctx context.Context, ttl time.Duration) error {
	if ttl < time.Millisecond {
		return fmt.Errorf("redislock: TTL must be at least 1ms, not %v (a bare number is nanoseconds)", ttl)
	}
	if !l.Held() {
		return ErrLost
	}
	return l.lease.renewFor(ctx, renewal{extension: ttl.Truncate(time.Millisecond)})
}

// Release ends this hold, and with the last one gives the lock back. It returns nil if the lock was held until then,
// and [ErrLost] if not. A second call counts as the same release.
//
// Call it in any case, and with any context: the lock is released even if ctx is done already. If the server
// cannot be reached, Release tries again until the lease, ctx or a [FailoverTimeout] ends, and in the background
// after that.
func (l *Lock) Release(ctx context.Context) error {
	l.reporter.beginCall()
	defer l.reporter.endCall(ctx)
	return l.release(ctx)
}

func (l *Lock) release(ctx context.Context) error {
	defer l.endWork(errReleased) // A later loss is of no concern to the work.
	began, wasHeld, wasCancelled := time.Now(), l.Held(), ctx.Err() != nil
	isLast, err := l.leave()
	switch spent := time.Since(began); {
	case !isLast:
		l.hasLeft.Store(true)
		return err
	case !wasHeld:
		sleep(context.Background(), cancellationGrace-spent, l.lease.released)
	case l.lease.state() != nil:
	case wasCancelled:
		sleep(context.Background(), max(l.failoverTimeout, grace)-spent, l.lease.ended)
	default:
		if !sleep(ctx, cmp.Or(l.failoverTimeout, maxTime)-spent, l.lease.ended) {
			sleep(context.Background(), l.lease.session.cancellationGraceLeft(), l.lease.ended)
		}
	}
	outcome := l.lease.state()
	switch outcome {
	case nil:
		err := withCause(cmp.Or(ctx.Err(), errNoReply), l.lease.lastFailure())
		l.reporter.record(OutcomeAbandoned, err)
		return err
	case errReleased:
		return nil
	case ErrLost:
		l.lease.logLoss() // The program may end next.
	}
	return outcome
}

// A workContext reads the clock whenever it is asked. After a pause of the process, the work may run before any timer.
type workContext struct {
	context.Context
	lease interface{ state() error }
}

// No context has a value for readClocks, so looking for one reaches the contexts of all outer locks.
type readClocks struct{}

func (c workContext) Err() error {
	c.Value(readClocks{})
	return c.Context.Err()
}

func (c workContext) Done() <-chan struct{} {
	c.Value(readClocks{})
	return c.Context.Done()
}

// Value is how [context.Cause] asks.
func (c workContext) Value(key any) any {
	c.lease.state()
	if key != (readClocks{}) {
		c.Context.Value(readClocks{})
	}
	return c.Context.Value(key)
}

// String keeps fmt from reading the lease without its mutex.
func (c workContext) String() string { return fmt.Sprint(c.Context) }
