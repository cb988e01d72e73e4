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

// A MultiLock holds several keys as one lock, until [MultiLock.Release]. It is lost as soon as one of them is, but the
// others stay taken until the release. It is safe for concurrent use.
type MultiLock struct {
	work    context.Context
	endWork context.CancelCauseFunc

	mu      sync.Mutex
	locks   []*Lock // Only grows, and only while the keys are acquired.
	leaving int     // So many of them are being given back by a call that fails.
}

// AcquireAll is [Locks.Acquire] for several keys: it holds all of them, or fails and holds none. Duplicates count once.
//
// It acquires the keys in the order of their bytes, so calls cannot deadlock each other, and holds the earlier ones
// while it waits for the later ones. [Wait] is for all of them together. When that is over, each remaining key is asked
// for once. [Shared], [Limit], [Fixed], [HoldAtLeast] and [HoldAtMost] fail with [errors.ErrUnsupported].
func (l *Locks) AcquireAll(ctx context.Context, keys []string, options ...Option) (*MultiLock, error) {
	keys = slices.Clone(keys)
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for began := time.Now(); ; {
		// With a new default owner, what is left of an earlier round cannot look like a deadlock.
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

// TryAcquireAll is [Locks.TryAcquire] for several keys.
func (l *Locks) TryAcquireAll(ctx context.Context, keys []string, options ...Option) (lock *MultiLock, ok bool, err error) {
	lock, err = l.AcquireAll(ctx, keys, append([]Option{Wait(0)}, options...)...)
	if errors.Is(err, ErrBusy) {
		return nil, false, nil
	}
	return lock, err == nil, err
}

// RunAll is [Locks.Run] for several keys.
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

// Held reports whether no key is released or lost. It reads the clock, and sends nothing.
func (m *MultiLock) Held() bool { return m.state() == nil }

// Context is [Lock.Context] for all keys: the loss of any cancels it.
func (m *MultiLock) Context() context.Context { return workContext{m.work, m} }

// LossCause is [Lock.LossCause] for the first key that is lost.
func (m *MultiLock) LossCause() (cause error) {
	for _, lock := range m.taken() {
		cause = cmp.Or(cause, lock.LossCause())
	}
	return cause
}

// Release is [Lock.Release] for all keys, side by side. It returns [ErrLost] if any was lost.
func (m *MultiLock) Release(ctx context.Context) (err error) {
	deliverHoldEventsAfter(ctx, m.taken(), func() { err = m.release(ctx) })
	return err
}

func (m *MultiLock) release(ctx context.Context) (err error) {
	defer m.endWork(errReleased)
	locks := m.taken()
	outcomes := make(chan error, len(locks))
	for _, lock := range locks {
		go func() { outcomes <- lock.release(ctx) }()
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

// state reads the clock for every key, and returns nil while all are held.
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
