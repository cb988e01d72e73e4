package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A MultiLock holds several keys as one lock, until [MultiLock.Release]. If one key is lost, the whole MultiLock counts
// as lost, but the other keys stay locked until the release. It is safe for concurrent use.
type MultiLock struct {
	work    context.Context
	endWork context.CancelCauseFunc

	mu      sync.Mutex
	locks   []*Lock // One lock per key. Locks are appended during the acquisition, and never removed.
	leaving int     // startRelease has begun to release locks[:leaving], because the acquisition has failed.
}

// AcquireAll is like [Locks.Acquire] for several keys: it either acquires all of them, or fails and holds none. A key
// that is listed twice counts once.
//
// The keys are acquired one by one in sorted order, so two such calls cannot deadlock each other. Earlier keys stay
// held while the call waits for later ones. [Wait] limits the total waiting time, after which each remaining key is
// tried once. The options [Shared], [Limit], [Fixed], [HoldAtLeast] and [HoldAtMost] fail with [errors.ErrUnsupported].
func (l *Locks) AcquireAll(ctx context.Context, keys []string, options ...Option) (*MultiLock, error) {
	keys = slices.Clone(keys)
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for began := time.Now(); ; {
		// Build the settings anew for each round, to get a new default owner. With the same owner, a key still held
		// from the previous round would make the server report a deadlock.
		settings, err := newMultiSettings(keys, options)
		if err != nil {
			return nil, err
		}
		deadline := began.Add(min(settings.wait, maxTime/2))
		m, err := l.acquireRound(ctx, keys, settings, deadline)
		if err != errLostMeanwhile || !time.Now().Before(deadline) {
			return m, err
		}
	}
}

// TryAcquireAll is like [Locks.TryAcquire] for several keys.
func (l *Locks) TryAcquireAll(ctx context.Context, keys []string, options ...Option) (lock *MultiLock, ok bool, err error) {
	lock, err = l.AcquireAll(ctx, keys, append([]Option{Wait(0)}, options...)...)
	if errors.Is(err, ErrBusy) {
		return nil, false, nil
	}
	return lock, err == nil, err
}

// RunAll is like [Locks.Run] for several keys.
func (l *Locks) RunAll(ctx context.Context, keys []string, work func(context.Context, *MultiLock) error, options ...Option) (err error) {
	lock, err := l.AcquireAll(ctx, keys, options...)
	if err != nil {
		return err
	}
	defer func() { err = joinRelease(err, lock.Release(ctx), lock.LossCause) }()
	return work(lock.Context(), lock)
}

// Tokens returns the fencing token of each key.
func (m *MultiLock) Tokens() map[string]int64 {
	tokens := map[string]int64{}
	for _, lock := range m.taken() {
		tokens[lock.lease.term.key] = lock.Token()
	}
	return tokens
}

// Held reports whether all keys are still held. It checks the leases against the local clock, and sends no request.
func (m *MultiLock) Held() bool { return m.state() == nil }

// Context is like [Lock.Context]. The returned context is cancelled as soon as any key is lost.
func (m *MultiLock) Context() context.Context { return workContext{m.work, m} }

// LossCause returns the [Lock.LossCause] of the first lost key in sorted order, or nil if no key was lost.
func (m *MultiLock) LossCause() (cause error) {
	for _, lock := range m.taken() {
		cause = cmp.Or(cause, lock.LossCause())
	}
	return cause
}

// Release releases all keys concurrently, as [Lock.Release] does for one. It returns [ErrLost] if any key was lost.
func (m *MultiLock) Release(ctx context.Context) (err error) {
	deliverHoldEventsAfter(ctx, m.taken(), func() { err = m.release(ctx) })
	return err
}

func (m *MultiLock) release(ctx context.Context) (err error) {
	defer m.endWork(errReleased)
	locks := m.taken()
	outcomes := make(chan error, len(locks))
	for _, lock := range locks {
		go func() {
			if len(locks) < maxConnections { // With more keys, most goroutines only wait for a shared pipeline.
				growStack()
			}
			outcomes <- lock.release(ctx)
		}()
	}
	for range locks {
		if failure := <-outcomes; failure == ErrLost {
			err = joinNew(ErrLost, err)
		} else {
			err = joinNew(err, failure)
		}
	}
	return err
}

func (m *MultiLock) taken() []*Lock {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.locks
}

// state checks every key's lease against the clock. It returns nil while all keys are held, and otherwise the outcome
// of the first lease that has ended.
func (m *MultiLock) state() (outcome error) {
	for _, lock := range m.taken() {
		outcome = cmp.Or(outcome, lock.lease.state())
	}
	return outcome
}

func (m *MultiLock) add(lock *Lock) {
	m.mu.Lock()
	m.locks = append(m.locks, lock)
	m.mu.Unlock()
	lock.lease.whenLost(func() { m.endWork(ErrLost) })
}

func newMultiSettings(keys []string, options []Option) (settings, error) {
	s, err := newSettings("", options)
	switch {
	case err != nil:
		return s, err
	case len(keys) == 0:
		return s, errors.New("redislock: there are no keys to lock")
	case s.mode != nil || s.isFixed || s.minHold > 0 || s.maxHold > 0:
		return s, fmt.Errorf("redislock: %w: several keys cannot have Shared, Limit, Fixed, HoldAtLeast or HoldAtMost",
			errors.ErrUnsupported)
	}
	return s, nil
}
