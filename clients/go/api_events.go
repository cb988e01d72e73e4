package redislock

import (
	"context"
	"errors"
	"time"
)

// An Event tells a listener that an acquisition has ended, or that a lock is no longer held. See [Locks.AddListener].
type Event struct {
	Kind    EventKind
	Outcome Outcome
	// Key is the key that the application passed, without any prefix that a hook of the Redis client adds.
	Key string
	// Duration is how long the acquisition waited, or how long the lock was held.
	Duration time.Duration
	// Token is the fencing token, or 0 if the lock was not granted.
	Token int64
	// Err is the error of a failed acquisition or release, or the [Lock.LossCause] of a lost lock. Otherwise it is nil.
	Err error

	_ struct{} // Forces struct literals to name their fields, so that a later release can add fields.
}

// An EventKind says whether an [Event] is about acquiring a lock or about holding it.
type EventKind string

// The kinds of [Event].
const (
	EventAcquisition EventKind = "acquisition"
	EventHold        EventKind = "hold"
)

// An Outcome says how an acquisition or a hold has ended.
type Outcome string

// The outcomes of an acquisition.
const (
	OutcomeGranted   Outcome = "granted"   // The caller got the lock. Exactly one hold event follows.
	OutcomeBusy      Outcome = "busy"      // The call failed with [ErrBusy], or a try found the lock taken.
	OutcomeDeadlock  Outcome = "deadlock"  // The call failed with [ErrDeadlock].
	OutcomeCancelled Outcome = "cancelled" // The call's context was cancelled or reached its deadline.
	OutcomeError     Outcome = "error"     // The call failed with any other error, such as [ErrClosed].
)

// The outcomes of a hold.
const (
	OutcomeReleased  Outcome = "released"  // The lock was held until its release.
	OutcomeLost      Outcome = "lost"      // The lock ended before its release.
	OutcomeExported  Outcome = "exported"  // [Lock.Export] turned the lock into a handle.
	OutcomeAbandoned Outcome = "abandoned" // The release failed, so the lock may stay taken until its lease expires.
)

// AddListener registers a function that gets an [Event] when an acquisition or a hold of these Locks ends. Each key has
// its own events. [Locks.Resume] counts as an acquisition, and re-entry causes no event. The returned function removes
// the listener, but does not wait for deliveries that have begun.
//
// A call that acquires, releases or exports a lock runs the listeners before it returns, on the caller's goroutine and
// with the caller's context. A hold can also end outside of any call, for example when the lock is lost. The listeners
// then run on a background goroutine, with the values of the acquisition's context. [Locks.Close] waits up to a second
// for such events. If 1,024 are pending and the oldest has waited for five seconds, further ones are dropped with a
// warning.
//
// A listener must be safe for concurrent use. It may block or acquire locks without delaying any renewal. If it panics,
// the panic is logged and the other listeners still run.
func (l *Locks) AddListener(listener func(context.Context, Event)) (remove func()) {
	return l.listeners.add(listener)
}

// reportFailure runs the listeners for an acquisition that has failed with err.
func (l *Locks) reportFailure(ctx context.Context, key string, began time.Time, err error) {
	if l.listeners.isEmpty() {
		return
	}
	e := Event{Kind: EventAcquisition, Outcome: OutcomeError, Key: key, Duration: time.Since(began), Err: err}
	switch {
	case errors.Is(err, ErrBusy):
		e.Outcome = OutcomeBusy
	case errors.Is(err, ErrDeadlock):
		e.Outcome = OutcomeDeadlock
	case ctx.Err() == nil || !errors.Is(err, ctx.Err()):
	case context.Cause(ctx) == ErrClosed: // Close ends an acquisition of several keys by cancelling its context.
		e.Err = ErrClosed
	default:
		e.Outcome = OutcomeCancelled
	}
	l.listeners.deliver(ctx, e)
}

// reportGrant tells the listeners that the lock was granted. If a listener calls [runtime.Goexit], as t.Fatal does, the
// caller never gets the lock, so reportGrant releases the lock in that case.
func (l *Lock) reportGrant(ctx context.Context, began time.Time) {
	if l.reporter == nil {
		return
	}
	hasReturned := false
	defer func() {
		if !hasReturned {
			l.release(ctx)
		}
		l.reporter.endCall(ctx)
	}()
	l.locks.listeners.deliver(ctx, Event{
		Kind: EventAcquisition, Outcome: OutcomeGranted, Key: l.lease.term.key, Duration: time.Since(began), Token: l.Token(),
	})
	hasReturned = true
}
