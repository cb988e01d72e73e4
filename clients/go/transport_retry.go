package redislock

import (
	"cmp"
	"context"
	"time"
)

// A retry repeats a request after transient errors, until its context ends or the time in limit has passed.
type retry struct {
	route
	priority priority
	limit    time.Duration
	// patience, if not zero, is how long the caller waits for the result. On a quorum, the first attempt on each
	// coordinator but the last gets only an equal share of that time, so that all of them can be tried.
	patience time.Duration
	build    func() command
	pauses   backoff
	note     func(error) // If not nil, note is called with each transient error.

	key      string
	attempts int
	cause    error
	last     result
	isRepeat bool // Whether an earlier, failed attempt was sent, and so may have run or may still run.
}

// retry sends the command from build, and repeats it after transient errors for up to limit. It blocks until the result
// is final.
func (r route) retry(ctx context.Context, p priority, limit time.Duration, build func() command) (last result, isRepeat bool) {
	limited, cancel := withRunningTimeout(ctx, 0, limit)
	defer cancel()
	state := retry{route: r, priority: p, limit: limit, build: build, pauses: r.backoff()}
	for !state.step(ctx, limited) {
		sleep(limited, state.pauses.next(), nil)
	}
	return state.last, state.isRepeat
}

// start runs the retry in the background, and calls done with the final result. Pauses use timers rather than a
// sleeping goroutine, which testing/synctest would report as a leak.
func (r *retry) start(ctx context.Context, done func(last result, isRepeat bool)) {
	limited, cancel := withRunningTimeout(ctx, 0, r.limit)
	var next func()
	next = func() {
		if !r.step(ctx, limited) {
			time.AfterFunc(r.pauses.next(), next)
			return
		}
		cancel()
		done(r.last, r.isRepeat)
	}
	go next()
}

// step makes one attempt unless the context limited has ended. It reports whether r.last is the final result.
func (r *retry) step(ctx, limited context.Context) bool {
	if limited.Err() == nil {
		if r.last = r.send(limited); !isTransient(r.last.err) {
			return true
		}
		r.isRepeat = r.isRepeat || !r.last.sent.IsZero()
		r.cause = lastFailure(r.cause, r.last.err)
		if r.note != nil {
			r.note(r.last.err)
		}
	}
	known := r.outage(r.key)
	if ctx.Err() != nil {
		r.last = result{err: withCause(ctx.Err(), lastFailure(known, r.cause))}
	} else {
		r.last = result{err: cmp.Or(r.cause, withCause(errNoReply, known))}
	}
	return limited.Err() != nil
}

func (r *retry) send(ctx context.Context) result {
	c := r.build()
	r.key = c.key()
	if r.attempts++; r.patience > 0 && r.isQuorum() && r.attempts < len(r.quorum.coordinators) {
		share := r.patience / time.Duration(len(r.quorum.coordinators))
		return r.quorum.send(ctx, r.priority, min(share, r.limit/4), r.limit, c)
	}
	return r.attempt(ctx, r.priority, r.limit, c)
}
