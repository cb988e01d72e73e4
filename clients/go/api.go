// Package redislock is a lock in Redis or Valkey, over the go-redis client of the application. The
// server needs the module redis-lock.
//
// Whoever waits is served in order of arrival. The lease is renewed until the lock is released, and
// the context of the lock is cancelled if it is lost.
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
const Version = "0.1.6"

// Locks acquires locks over one client or quorum. It is safe for concurrent use.
type Locks struct {
	session    *session
	sessionUse *sessionUse // Keeps the session shared for as long as these Locks are reachable.
	listeners  eventListeners

	mu       sync.Mutex
	isClosed bool
	calls    map[*call]struct{}
}

// A call of Acquire lasts until it has the lock, or has left nothing on the server.
type call struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// New returns the locks of a client. They borrow connections from its pool, and open one for notifications while
// somebody waits.
func New(client redis.UniversalClient) *Locks {
	l := &Locks{calls: map[*call]struct{}{}}
	l.session, l.sessionUse = sharedSession(client)
	return l
}

// NewQuorum returns locks over a quorum (Redlock), given the options of each coordinator. Requests go to the first, and
// move to the next when one fails. It panics if there is none.
//
// The locks open their own connections on demand, and ignore the options for pools, timeouts and retries.
func NewQuorum(coordinators ...*redis.Options) *Locks {
	if len(coordinators) == 0 {
		panic("redislock: a quorum needs a coordinator")
	}
	var dialers []dialer
	for _, options := range coordinators {
		dialers = append(dialers, newDialer(*options))
	}
	return &Locks{session: &session{route: route{quorum: newQuorum(dialers)}}, calls: map[*call]struct{}{}}
}

// Acquire waits for a lock, in order of arrival, and holds it until [Lock.Release].
//
// The end of ctx cancels the wait and, later, the context of the lock. So limit the time to wait with
// [Wait] and not with a deadline of ctx, unless that is for the work as well.
//
// Whatever the server does, Acquire returns within the [FailoverTimeout] after the wait, and within 250 ms after the
// end of ctx.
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

// acquire goes on in the background after an error, until it closes withdrawn. That is nil if nothing was sent.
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
	// The program may end next, and the withdrawal with it.
	sleep(context.Background(), l.session.cancellationGraceLeft(), c.done)
	if context.Cause(wanted) == ErrClosed {
		return nil, c.done, ErrClosed
	}
	return nil, c.done, withCause(wanted.Err(), a.lastCause())
}

// TryAcquire is Acquire for callers to whom a busy lock is no error. It asks once, unless it is given [Wait].
func (l *Locks) TryAcquire(ctx context.Context, key string, options ...Option) (lock *Lock, ok bool, err error) {
	lock, err = l.Acquire(ctx, key, append([]Option{Wait(0)}, options...)...)
	if errors.Is(err, ErrBusy) {
		return nil, false, nil
	}
	return lock, err == nil, err
}

// Run acquires a lock, calls work with [Lock.Context], and releases the lock however that ends. It returns the errors
// of all three, so [ErrLost] if the lock was lost meanwhile.
func (l *Locks) Run(ctx context.Context, key string, work func(context.Context, *Lock) error, options ...Option) (err error) {
	lock, err := l.Acquire(ctx, key, options...)
	if err != nil {
		return err
	}
	defer func() { err = joinRelease(err, lock.Release(ctx), lock.LossCause) }()
	return work(lock.Context(), lock)
}

// joinRelease adds the error of a release to that of the work. A loss comes with its cause, unless it is the only error:
// programs compare that with ==.
func joinRelease(err, failure error, lossCause func() error) error {
	if err != nil && failure == ErrLost && !errors.Is(err, ErrLost) {
		failure = cmp.Or(lossCause(), failure)
	}
	return joinNew(err, failure)
}

// joinNew adds a failure to err, unless err says so already.
func joinNew(err, failure error) error {
	switch {
	case err == nil:
		return failure
	case failure == nil || errors.Is(err, failure):
		return err
	}
	return errors.Join(err, failure)
}

// Close fails waiting and later calls of Acquire with [ErrClosed], and gives up their places. It returns an error if
// the server has not confirmed that within a second. Call it before you close the Redis client.
//
// Locks that are held stay held until their release.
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
	defer l.session.closeIdle()
	ctx, cancel := context.WithTimeout(context.Background(), grace)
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
