package redislock

import (
	"cmp"
	"container/list"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A Lock is an acquired lock. It stays held until [Lock.Release] is called or the lock is lost. Any goroutine may use
// or release it, also concurrently.
type Lock struct {
	locks     *Locks // locks keeps the Locks reachable, so that their session stays registered while this lock is in use.
	lease     *lease
	work      context.Context
	workEntry *list.Element // Identifies work to lease.endWork.
	left      struct {      // The results of the first call of leave.
		once   sync.Once
		isLast bool
		err    error
	}
	// hasLeft is set when this Lock was released without ending the lease, as an inner hold is after Reenter.
	hasLeft atomic.Bool

	failoverTimeout time.Duration // The option FailoverTimeout, or zero if it is not set.
	// reporter is shared with each Lock that Reenter returns. It is nil if there were no listeners at the grant.
	reporter *holdReporter
}

// newLock returns the Lock for a grant, and starts to maintain its lease. The caller must call [Lock.reportGrant] next.
func newLock(ctx context.Context, locks *Locks, t term) *Lock {
	l := newHold(locks, newLease(ctx, locks.session, t))
	l.reporter = newHoldReporter(&locks.listeners, l.lease)
	return l
}

func newHold(locks *Locks, lease *lease) *Lock {
	work, entry := lease.newWork()
	return &Lock{locks: locks, lease: lease, work: workContext{work, lease}, workEntry: entry}
}

// leave calls lease.leave the first time, and returns the same results on later calls.
func (l *Lock) leave() (isLast bool, err error) {
	l.left.once.Do(func() { l.left.isLast, l.left.err = l.lease.leave(l.failoverTimeout) })
	return l.left.isLast, l.left.err
}

// Token returns the fencing token, a number that is higher than the token of every earlier holder of this lock.
func (l *Lock) Token() int64 { return l.lease.term.token }

// Held reports whether the lock is neither released nor lost. It checks the lease against the local clock, and sends no
// request.
func (l *Lock) Held() bool { return !l.hasLeft.Load() && l.lease.state() == nil }

// Context returns the context for the work that the lock protects. It is cancelled when the lock is released, when the
// context passed to Acquire ends, or when the lock is lost. After a loss, its cause is [ErrLost].
func (l *Lock) Context() context.Context { return l.work }

// LossCause returns an error that wraps [ErrLost] and says why the lock was lost, or nil if it was not lost. It sends
// no request, and also works after the release. The other methods return the plain [ErrLost] without a reason, so that
// programs can compare it with ==.
func (l *Lock) LossCause() error { return l.lease.lossCause() }

// Reenter acquires this lock again without a request to the server, and returns a second Lock that needs its own
// Release. The lock is freed on the server when both are released. Reenter returns [ErrLost] if the lock is no longer
// held.
func (l *Lock) Reenter() (*Lock, error) {
	if l.hasLeft.Load() || !l.lease.enter() {
		return nil, ErrLost
	}
	inner := newHold(l.locks, l.lease)
	inner.failoverTimeout, inner.reporter = l.failoverTimeout, l.reporter
	return inner, nil
}

// Extend makes the lease end ttl from now, even if that shortens it. The new end is adjusted to respect [HoldAtLeast]
// and [HoldAtMost]. If the lock is renewed automatically, later renewals use the new TTL.
//
// If the server cannot be reached, Extend retries until the lease expires, and then returns [ErrLost].
func (l *Lock) Extend(ctx context.Context, ttl time.Duration) error {
	if ttl < time.Millisecond {
		return fmt.Errorf("redislock: TTL must be at least 1ms, not %v (a bare number is nanoseconds)", ttl)
	}
	if !l.Held() {
		return ErrLost
	}
	return l.lease.renewFor(ctx, renewal{extension: ttl.Truncate(time.Millisecond)})
}

// Release releases the lock. After [Lock.Reenter], only the last Release frees the lock on the server. Release returns
// nil if the lock was held until then, and [ErrLost] if it was not. Calling it twice on one Lock releases only once.
//
// Always call Release, even after a loss. It works even if ctx is already done. If the server cannot be reached,
// Release retries until the lease expires, ctx ends or a [FailoverTimeout] passes, and then keeps retrying in the
// background.
func (l *Lock) Release(ctx context.Context) error {
	l.reporter.beginCall()
	defer l.reporter.endCall(ctx)
	return l.release(ctx)
}

func (l *Lock) release(ctx context.Context) error {
	defer l.lease.endWork(l.workEntry)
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
		l.lease.logLoss() // Log now, because the program may exit before the background goroutine logs the loss.
	}
	return outcome
}

// A workContext checks whether the lease has expired each time Err, Done or Value is called. A timer alone is not
// enough: after a pause of the process, the application's code may run before the timer fires.
type workContext struct {
	context.Context
	lease interface{ state() error }
}

// readClocks is a context key for which no value is ever stored. Looking it up therefore visits every parent context,
// which makes the workContext of each enclosing lock check its lease.
type readClocks struct{}

func (c workContext) Err() error {
	c.Value(readClocks{})
	return c.Context.Err()
}

func (c workContext) Done() <-chan struct{} {
	c.Value(readClocks{})
	return c.Context.Done()
}

// Value checks the leases too, because [context.Cause] finds the cause by calling Value.
func (c workContext) Value(key any) any {
	c.lease.state()
	if key != (readClocks{}) {
		c.Context.Value(readClocks{})
	}
	return c.Context.Value(key)
}

// String keeps fmt from printing the struct's fields, which would read the lease without holding its mutex.
func (c workContext) String() string { return fmt.Sprint(c.Context) }
