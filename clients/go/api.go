// Package redislock provides a distributed lock in Redis or Valkey, over the application's go-redis client. The server
// needs the module redis-lock.
//
// Waiting callers get a lock in order of arrival. The package renews a lock's lease until the lock is released, and
// cancels the lock's context if the lock is lost.
//
// Create one [Locks] for a client with [New], and run your work under a lock:
//
//	return locks.Run(ctx, "lock:order:17", func(ctx context.Context, lock *redislock.Lock) error {
//		return ship(ctx, lock.Token())
//	}, redislock.Wait(5*time.Second))
package redislock

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// Version is the release of redis-lock that this package belongs to.
const Version = "0.3.0"

// Locks acquires locks through one Redis client, or on a quorum of servers. It is safe for concurrent use.
type Locks struct {
	session    *session
	sessionUse *sessionUse // sessionUse keeps the session registered for sharing until these Locks are garbage collected.
	listeners  eventListeners

	mu       sync.Mutex
	isClosed bool
	calls    map[*call]struct{}
}

// A call is an acquisition in progress, which Close can cancel and wait for. Its done channel is closed when the lock
// is granted, or when the cleanup after a failure has finished.
type call struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// New returns a [Locks] that uses the given client. It borrows connections from the client's pool, and opens one more
// connection for notifications while a caller waits for a lock.
func New(client redis.UniversalClient) *Locks {
	l := &Locks{calls: map[*call]struct{}{}}
	l.session, l.sessionUse = sharedSession(client)
	return l
}

// NewQuorum returns a [Locks] that keeps each lock on a majority of independent servers (Redlock). Each argument
// describes a coordinator, a server that forwards requests to that quorum. Requests go to the first coordinator, and
// move to the next one after a failure. NewQuorum panics if it gets no coordinator.
//
// The returned Locks opens its own connections on demand, and ignores the options for pools, timeouts and retries.
func NewQuorum(coordinators ...*redis.Options) *Locks {
	if len(coordinators) == 0 {
		panic("redislock: a quorum needs a coordinator")
	}
	var dialers []dialer
	for _, options := range coordinators {
		dialers = append(dialers, newDialer(*options))
	}
	return &Locks{session: newQuorumSession(dialers), calls: map[*call]struct{}{}}
}

// Acquire waits until the lock is granted, and returns the held lock. Callers are served in order of arrival. The lock
// stays held until [Lock.Release].
//
// Cancelling ctx ends the wait, and after the grant it cancels [Lock.Context]. To limit only the waiting time, use
// [Wait] rather than a deadline on ctx.
//
// Even if the server does not answer, Acquire returns at most [FailoverTimeout] after the [Wait] time is over, and at
// most 250 ms after ctx ends.
func (l *Locks) Acquire(ctx context.Context, key string, options ...Option) (*Lock, error) {
	settings, err := newSettings(key, options)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	t, _, err := l.acquire(ctx, settings)
	if err != nil {
		l.reportFailure(ctx, key, began, err)
		return nil, err
	}
	lock := newLock(ctx, l, *t)
	lock.failoverTimeout = settings.failoverTimeout
	lock.reportGrant(ctx, began)
	return lock, nil
}

// acquire runs one acquisition. After a failure, the request is withdrawn from the server in the background, and the
// channel withdrawn is closed when that has finished. The channel is nil on success, and if the acquisition never
// began.
func (l *Locks) acquire(ctx context.Context, settings settings) (_ *term, withdrawn <-chan struct{}, _ error) {
	if ctx.Err() != nil {
		return nil, nil, ctx.Err()
	}
	wanted, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &call{cancel, make(chan struct{})}
	if !l.begin(c) {
		return nil, nil, ErrClosed
	}

	a := l.session.newAcquirer(settings)
	t, err := a.run(wanted)
	isCancelled := wanted.Err() != nil
	if err == nil && !isCancelled {
		l.end(c)
		return t, nil, nil
	}
	a.withdraw(ctx, func() { l.end(c) })
	if !isCancelled {
		return nil, c.done, err
	}

	if !l.session.isQuorum() {
		l.session.transport.diagnose(settings.key)
	}
	// Wait briefly for the withdrawal, because the program may exit as soon as this call returns.
	sleep(context.Background(), l.session.cancellationGraceLeft(), c.done)
	if context.Cause(wanted) == ErrClosed {
		return nil, c.done, ErrClosed
	}
	return nil, c.done, withCause(wanted.Err(), a.lastCause())
}

// TryAcquire is like [Locks.Acquire], but if the lock is busy it returns ok == false and a nil error. It does not wait
// unless it is given the option [Wait].
func (l *Locks) TryAcquire(ctx context.Context, key string, options ...Option) (lock *Lock, ok bool, err error) {
	lock, err = l.Acquire(ctx, key, append([]Option{Wait(0)}, options...)...)
	if errors.Is(err, ErrBusy) {
		return nil, false, nil
	}
	return lock, err == nil, err
}

// Run acquires a lock, calls work with [Lock.Context], and releases the lock even if work fails or panics. It returns
// the error of the acquisition, or else the joined errors of work and of the release. That includes [ErrLost] if the
// lock was lost while work ran.
func (l *Locks) Run(ctx context.Context, key string, work func(context.Context, *Lock) error, options ...Option) (err error) {
	lock, err := l.Acquire(ctx, key, options...)
	if err != nil {
		return err
	}
	defer func() { err = joinRelease(err, lock.Release(ctx), lock.LossCause) }()
	return work(lock.Context(), lock)
}

// joinRelease combines err, the error of the work, with failure, the error of the release. If the work failed and the
// lock was lost, the result also says why it was lost. If only the lock was lost, the result is the plain ErrLost,
// because programs compare that with ==.
func joinRelease(err, failure error, lossCause func() error) error {
	if err != nil && failure == ErrLost && !errors.Is(err, ErrLost) {
		failure = cmp.Or(lossCause(), failure)
	}
	return joinNew(err, failure)
}

// joinNew joins failure to err, unless err already wraps failure. Either argument may be nil.
func joinNew(err, failure error) error {
	switch {
	case err == nil:
		return failure
	case failure == nil || errors.Is(err, failure):
		return err
	}
	return errors.Join(err, failure)
}

// Close makes waiting and future calls of Acquire fail with [ErrClosed], and removes the waiters from the server's
// queues. It returns an error if the server has not confirmed the removal within a second.
//
// Within the same second, Close waits for the listeners to get the events that are pending, such as that of a loss.
// If the listener of such an event calls Close, it does not wait for them.
//
// Close does not release held locks. They are renewed through the Redis client until you release them. So call Close
// first, then wait for the holders, and close the Redis client last.
func (l *Locks) Close() error {
	var calls []*call
	l.mu.Lock()
	l.isClosed = true
	for c := range l.calls {
		c.cancel(ErrClosed)
		calls = append(calls, c)
	}
	l.mu.Unlock()

	if l.session.isQuorum() {
		l.session.quorum.releaser.stop()
	}
	deadline := time.Now().Add(grace)
	defer l.session.closeIdle()
	defer l.listeners.flushOrWarn(deadline)
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for _, c := range calls {
		select {
		case <-c.done:
		case <-ctx.Done():
			return errNoReply
		}
	}
	return nil
}

func (l *Locks) begin(c *call) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isClosed {
		l.calls[c] = struct{}{}
	}
	return !l.isClosed
}

func (l *Locks) end(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.calls, c)
	close(c.done)
}
