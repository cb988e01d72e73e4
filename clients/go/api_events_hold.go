package redislock

import (
	"context"
	"sync"
	"time"
)

// A holdReporter tells the listeners, exactly once, that a lock is no longer held. If the hold ends during a call on
// the lock, such as Release, that call delivers the event before it returns. Otherwise the event is delivered in the
// background.
//
// A lock that was granted while there were no listeners has a nil reporter, whose methods do nothing.
type holdReporter struct {
	listeners *eventListeners
	// ctx carries the values of the acquisition's context. Listeners get it when they run in the background.
	ctx   context.Context
	began time.Time

	mu         sync.Mutex
	event      Event // event.Outcome is empty until the hold ends.
	calls      int   // The number of calls that have run beginCall but not yet endCall.
	isReported bool
	// workIsTold is nil until the lease ends, and is closed once the work's context is cancelled. Background delivery
	// waits for that.
	workIsTold <-chan struct{}
}

// newHoldReporter returns nil if there are no listeners. The reporter starts with one call in progress, the
// acquisition, so that the hold event cannot be delivered before the acquisition's event. [Lock.reportGrant] ends that
// call.
func newHoldReporter(listeners *eventListeners, lease *lease) *holdReporter {
	if listeners.isEmpty() {
		return nil
	}
	r := &holdReporter{listeners: listeners, ctx: lease.ctx, began: time.Now(), calls: 1}
	r.event = Event{Kind: EventHold, Key: lease.term.key, Token: lease.term.token}
	lease.whenEnded(r.leaseEnded)
	if memory := lease.session.memory; memory != nil {
		memory.AfterLockRevoked(r.event.Token, func() { listeners.flush(grace) })
	}
	return r
}

func (r *holdReporter) leaseEnded(end leaseEnd) {
	r.mu.Lock()
	r.workIsTold = end.ended
	r.mu.Unlock()
	switch {
	case end.isExported:
		r.record(OutcomeExported, nil)
	case end.outcome == errReleased:
		r.record(OutcomeReleased, nil)
	case end.outcome == ErrLost:
		r.record(OutcomeLost, end.loss)
	default:
		r.record(OutcomeAbandoned, end.outcome)
	}
}

// record stores how the hold ended, unless an outcome is stored already, and queues the event if no call is in
// progress. It runs no listener itself, so the caller may hold the lease's mutex.
func (r *holdReporter) record(outcome Outcome, err error) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.event.Outcome == "" {
		r.event.Outcome, r.event.Err, r.event.Duration = outcome, err, time.Since(r.began)
	}
	if r.claimEvent() {
		r.listeners.post(r.ctx, r.event, r.workIsTold)
	}
}

// beginCall marks the start of a call on the lock. The hold event is not delivered before the matching endCall.
func (r *holdReporter) beginCall() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls++
}

// endCall runs the listeners on this goroutine if the hold has ended and no other call is in progress.
func (r *holdReporter) endCall(ctx context.Context) {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.calls--
	isDue, e := r.claimEvent(), r.event
	r.mu.Unlock()
	if isDue {
		r.listeners.deliver(ctx, e)
	}
}

// claimEvent reports whether the caller must deliver the hold event now. It returns true at most once. The caller must
// hold r.mu.
func (r *holdReporter) claimEvent() bool {
	isDue := r.event.Outcome != "" && r.calls == 0 && !r.isReported
	r.isReported = r.isReported || isDue
	return isDue
}

// deliverHoldEventsAfter calls release, and only then delivers the hold events of the given locks. This order keeps a
// slow listener for one key from delaying the release of another key.
func deliverHoldEventsAfter(ctx context.Context, locks []*Lock, release func()) {
	for i := len(locks) - 1; i >= 0; i-- {
		if r := locks[i].reporter; r != nil {
			r.beginCall()
			defer r.endCall(ctx)
		}
	}
	release()
}
