package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

var (
	errReleased = errors.New("redislock: lock was released")
	errNotHeld  = errors.New("the server no longer has it")
)

// A grant is a hold that the server has confirmed.
type grant struct {
	holder
	token int64
	end   time.Time // By this process's clock, and no later than on the server.
}

func (g *grant) isRunning() bool       { return time.Now().Before(g.end) }
func (g *grant) renewalDue() time.Time { return g.end.Add(g.ttl/3 - g.ttl) }

// A lease keeps a grant until it is released or lost.
type lease struct {
	session *session
	ctx     context.Context // Has the caller's values, and never ends.
	onEnd   func(outcome error)
	ended   chan struct{}
	job     job

	mu       sync.Mutex
	grant    grant
	outcome  error         // Nil while held; then errReleased, ErrLost, or why the release was refused.
	renewal  *request      // The renewal under way.
	released chan struct{} // Made by the first release, and closed when that has finished.
	pauses   backoff
	cause    error  // Why the last renewal failed.
	logLoss  func() // Set with ErrLost. Logs once.
}

// newLease calls onEnd once, with its mutex held.
func newLease(ctx context.Context, s *session, g grant, onEnd func(error)) *lease {
	l := &lease{session: s, ctx: context.WithoutCancel(ctx), grant: g, onEnd: onEnd, ended: make(chan struct{})}
	l.job.run = l.renew
	return l
}

func (l *lease) scheduleRenewal() {
	l.session.scheduler.schedule(&l.job, l.grant.renewalDue(), l.grant.ttl/30)
}

// state returns nil while the lock is held, and the outcome afterwards.
func (l *lease) state() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld()
	return l.outcome
}

// isHeld reads the clock, and ends a lease that has expired. It needs l.mu.
func (l *lease) isHeld() bool {
	if l.outcome == nil && !l.grant.isRunning() {
		l.lose(fmt.Errorf("the lease expired: %w", cmp.Or(l.cause, errNoReply)))
	}
	return l.outcome == nil
}

func (l *lease) renew() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isHeld() {
		return
	}
	// Unless a reply comes first, the next run finds the lease expired.
	l.session.scheduler.schedule(&l.job, l.grant.end, 0)
	if l.released == nil && l.renewal == nil {
		l.renewal = &request{ctx: l.ctx, command: l.grant.renew(l.grant.token), priority: renewing, done: l.renewed}
		l.session.transport.submit(l.renewal)
	}
}

func (l *lease) renewed(r result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewal = nil
	switch held, err := decodeHeld(r); {
	case !l.isHeld():
	case held:
		l.grant.end, l.pauses, l.cause = r.sent.Add(l.grant.ttl), 0, nil
		l.scheduleRenewal()
	case l.released != nil: // The release may have overtaken this renewal.
	case err == nil:
		l.lose(errNotHeld)
	default:
		if err != errNoReply {
			l.cause = err
		}
		pause := min(l.pauses.next(), max(l.grant.ttl/10, minBackoff), time.Until(l.grant.end))
		l.session.scheduler.schedule(&l.job, time.Now().Add(pause), 0)
	}
}

// release starts to release the lock, also a lost one, which the server may still have. The channel closes when that
// has finished.
func (l *lease) release() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.released == nil {
		l.released = make(chan struct{})
		l.dropRenewal()
		go l.sendRelease(l.grant)
	}
	return l.released
}

func (l *lease) sendRelease(g grant) {
	defer close(l.released)
	ctx, cancel := context.WithTimeout(l.ctx, g.ttl)
	defer cancel()
	held, err := decodeHeld(l.session.transport.retry(ctx, g.release(g.token)))
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.isHeld():
	case err != nil:
		l.finish(err)
	case held:
		l.finish(errReleased)
	default:
		l.lose(errNotHeld)
	}
}

// lose needs l.mu.
func (l *lease) lose(cause error) {
	l.logLoss = sync.OnceFunc(func() {
		slog.WarnContext(l.ctx, fmt.Sprintf("redislock: lock %q was lost: %v", l.grant.key, cause))
	})
	l.finish(ErrLost)
	go l.logLoss() // A slow log handler must not delay other leases.
}

// finish needs l.mu.
func (l *lease) finish(outcome error) {
	l.outcome = outcome
	l.session.scheduler.cancel(&l.job)
	l.dropRenewal()
	l.onEnd(outcome)
	close(l.ended)
}

// dropRenewal needs l.mu.
func (l *lease) dropRenewal() {
	if l.renewal != nil {
		l.session.transport.drop(l.renewal)
	}
}
