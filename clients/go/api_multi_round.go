package redislock

import (
	"context"
	"fmt"
	"time"
)

var errLostMeanwhile = fmt.Errorf("%w before all keys were acquired", ErrLost)

// acquireRound makes one attempt to acquire all keys, in the given order. If one key cannot be acquired, or an earlier
// key is lost meanwhile, it releases the keys that it has.
func (l *Locks) acquireRound(ctx context.Context, keys []string, s settings, deadline time.Time) (*MultiLock, error) {
	m := &MultiLock{}
	m.work, m.endWork = context.WithCancelCause(ctx)
	wanted, cancel := context.WithCancelCause(m.work)
	defer cancel(nil)
	// open ends only with ctx or on Close. wanted also ends when an acquired key is lost.
	open, shut := context.WithCancel(ctx)
	defer shut()
	c := &call{func(cause error) { cancel(cause); shut() }, make(chan struct{})}
	if !l.begin(c) {
		m.endWork(ErrClosed)
		l.reportFailure(ctx, keys[0], time.Now(), ErrClosed)
		return nil, ErrClosed
	}
	defer l.end(c)

	// On cancellation, start to release the acquired keys at once, while the pending request is still being withdrawn.
	// Both then fit into one cancellation grace period.
	cancelledAt := make(chan time.Time, 1)
	keep := context.AfterFunc(wanted, func() {
		cancelledAt <- time.Now()
		m.startRelease()
	})
	withdrawn, err := l.acquireEach(wanted, m, keys, s, deadline)
	isCancelled := !keep()
	isHeld := m.Held() // Check this after keep(), so that it sees any loss that cancelled wanted.
	if err == nil && isHeld && !isCancelled {
		return m, nil
	}

	patience := grace
	if err != ErrBusy { // The server may be unresponsive, so do not wait beyond the deadline plus the grace period.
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
		// A key was lost. Wait for the other keys' release before the next round: it needs them anyway, and with the
		// same Owner the server would report a deadlock.
		err = errLostMeanwhile
		end := time.Now().Add(max(time.Until(deadline), patience))
		m.awaitRelease(open, time.Until(end))
		if withdrawn != nil { // Wait for the withdrawal too, because the pending key may have been granted.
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

// awaitRelease starts to release the keys, and waits until that has finished, ctx ends or patience has passed.
// Unfinished releases continue in the background.
func (m *MultiLock) awaitRelease(ctx context.Context, patience time.Duration) {
	m.startRelease()
	end := time.Now().Add(patience)
	for _, lock := range m.taken() {
		sleep(ctx, time.Until(end), lock.lease.released)
	}
}
