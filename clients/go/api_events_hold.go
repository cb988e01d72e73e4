package redislock

import (
	"context"
	"sync"
	"time"
)

// A holdReporter delivers the one hold event of a lease. If the hold ends during a call on the lock, such as Release,
// that call delivers the event before it returns. Otherwise the event is delivered in the background.
//
// A lock that was granted while there were no listeners has a nil reporter, whose methods do nothing.
type holdReporter struct {
	listeners *eventListeners
	ctx       context.Context // Has the values of the acquisition's context, for a delivery in the background.
	began     time.Time

	mu         sync.Mutex
	event      Event // Its Outcome is empty until the hold ends.
	calls      int   // The number of calls between beginCall and endCall.
	isReported bool
}

// newHoldReporter returns nil if there are no listeners. The acquisition counts as the first call, so that the hold
// event cannot overtake the acquisition's event. [Lock.reportGrant] ends that call.
func newHoldReporter(listeners *eventListeners, lease *lease) *holdReporter {
	if listeners.isEmpty() {
		return nil
	}
	r := &holdReporter{listeners: listeners, ctx: lease.ctx, began: time.Now(), calls: 1}
	r.event = Event{Kind: EventHold, Key: lease.term.key, Token: lease.term.token}
	lease.whenEnded(r.leaseEnded)
	return r
}

func (r *holdReporter) leaseEnded(end leaseEnd) {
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

// record ends the hold, unless it has ended already. It runs no listener, so the caller may hold the lease's mutex.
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
		r.listeners.post(r.ctx, r.event)
	}
}

// beginCall holds the event back until the matching endCall.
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

// claimEvent reports whether the caller has to deliver the event, which is true only once. The caller must hold r.mu.
func (r *holdReporter) claimEvent() bool {
	isDue := r.event.Outcome != "" && r.calls == 0 && !r.isReported
	r.isReported = r.isReported || isDue
	return isDue
}

// deliverHoldEventsAfter runs release, and then the listeners for each of the locks whose hold has ended. So no listener
// delays the release of a key.
func deliverHoldEventsAfter(ctx context.Context, locks []*Lock, release func()) {
	for i := len(locks) - 1; i >= 0; i-- {
		if r := locks[i].reporter; r != nil {
			r.beginCall()
			defer r.endCall(ctx)
		}
	}
	release()
}
