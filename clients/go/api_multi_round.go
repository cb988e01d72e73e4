package redislock

import (
	"context"
	"fmt"
	"time"
)

var errLostMeanwhile = fmt.Errorf("%w before all keys were acquired", ErrLost)

// acquireRound acquires the keys in the given order. It gives all of them back if one fails or is lost.
func (l *Locks) acquireRound(ctx context.Context, keys []string, s settings, deadline time.Time) (*MultiLock, error) {
	m := &MultiLock{}
	m.work, m.endWork = context.WithCancelCause(ctx)
	wanted, cancel := context.WithCancelCause(m.work)
	defer cancel(nil)
	// Unlike wanted, this outlasts a loss.
	open, shut := context.WithCancel(ctx)
	defer shut()
	c := &call{func(cause error) { cancel(cause); shut() }, make(chan struct{})}
	if !l.begin(c) {
		m.endWork(ErrClosed)
		l.reportFailure(ctx, keys[0], time.Now(), ErrClosed)
		return nil, ErrClosed
	}
	defer l.end(c)

	// The keys are released while the place for the next one is given up, so that one grace covers both.
	cancelledAt := make(chan time.Time, 1)
	keep := context.AfterFunc(wanted, func() {
		cancelledAt <- time.Now()
		m.startRelease()
	})
	withdrawn, err := l.acquireEach(wanted, m, keys, s, deadline)
	isCancelled := !keep()
	isHeld := m.Held() // Read last, so that it shows a loss that has cancelled the round.
	if err == nil && isHeld && !isCancelled {
		return m, nil
	}

	patience := grace
	if err != ErrBusy { // A silent server has had its time.
		patience = min(grace, time.Until(deadline)+s.grace())
	}
	switch {
	case ctx.Err() != nil && isCancelled:
		patience = cancellationGrace - time.Since(<-cancelledAt)
		if err == nil || context.Cause(wanted) == ErrLost && context.Cause(ctx) != ErrLost {
			err = ctx.Err()
		}
	case context.Cause(wanted) == ErrClosed:
		err = ErrClosed
	case !isHeld:
		// The next round would wait for these keys anyway, and with the same Owner that would be a deadlock.
		err = errLostMeanwhile
		end := time.Now().Add(max(time.Until(deadline), patience))
		m.awaitRelease(open, time.Until(end))
		if withdrawn != nil { // The key that it waited for may have been granted too.
			sleep(open, time.Until(end), withdrawn)
		}
		patience = 0
		if open.Err() != nil {
			patience = cancellationGrace
		}
	}
	m.endWork(errReleased)
	deliverHoldEventsAfter(ctx, m.taken(), func() { m.awaitRelease(context.Background(), patience) })
	return nil, err
}

func (l *Locks) acquireEach(
	ctx context.Context, m *MultiLock, keys []string, s settings, deadline time.Time,
) (withdrawn <-chan struct{}, _ error) {
	for _, s.key = range keys {
		if s.wait < forever {
			s.wait = max(time.Until(deadline), 0)
		}
		began := time.Now()
		t, withdrawn, err := l.acquire(ctx, s)
		if err != nil {
			l.reportFailure(ctx, s.key, began, err)
			return withdrawn, err
		}
		lock := newLock(context.WithoutCancel(ctx), l, *t)
		lock.failoverTimeout = s.failoverTimeout
		m.add(lock)
		lock.reportGrant(ctx, began)
	}
	return nil, nil
}

func (m *MultiLock) startRelease() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; m.leaving < len(m.locks); m.leaving++ {
		go m.locks[m.leaving].leave()
	}
}

// awaitRelease releases the keys, and leaves that to the background when ctx or the patience ends.
func (m *MultiLock) awaitRelease(ctx context.Context, patience time.Duration) {
	m.startRelease()
	end := time.Now().Add(patience)
	for _, lock := range m.taken() {
		sleep(ctx, time.Until(end), lock.lease.released)
	}
}
