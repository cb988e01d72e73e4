package redislock

import (
	"context"
	mathrand "math/rand/v2"
	"time"
)

// A backoff returns exponentially growing pauses with random jitter. The zero value starts with the shortest pause.
type backoff struct {
	pause        time.Duration
	alternatives int // The number of other coordinators to try, without a pause, before each pause.
	tried        int
}

// untried returns how many coordinators, including the current one, are left to try before the next pause.
func (b *backoff) untried() int { return b.alternatives - b.tried + 1 }

func (b *backoff) next() time.Duration {
	if b.tried < b.alternatives {
		b.tried++
		return 0
	}
	b.tried = 0
	b.pause = min(max(2*b.pause, minBackoff), maxBackoff)
	return b.pause/2 + mathrand.N(b.pause/2)
}

// A rateLimit allows an action at most once per lookupInterval.
type rateLimit struct{ last time.Time }

func (r *rateLimit) allow() bool {
	if time.Since(r.last) < lookupInterval {
		return false
	}
	r.last = time.Now()
	return true
}

// sleep waits until duration has passed, wakeUp is ready or ctx ends. It reports false if ctx has ended.
func sleep(ctx context.Context, duration time.Duration, wakeUp <-chan struct{}) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wakeUp:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// withRunningTimeout returns a context that is cancelled after delay + limit, where limit counts mainly the time in
// which the process was running. It counts limit down in slices of 100 ms, and a pause or throttling of the process
// uses up at most one slice. A reply that arrived during such a pause can therefore still be read.
func withRunningTimeout(ctx context.Context, delay, limit time.Duration) (context.Context, context.CancelFunc) {
	const slice, timerLag = 100 * time.Millisecond, 25 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	step := min(limit, slice)
	due := time.Now().Add(delay + step)
	var endSlice func()
	endSlice = func() {
		// The timer fired late, so the process was paused. Count at most half of the remaining time, to leave time for
		// reading a reply, but at least timerLag, so that the countdown always ends.
		if lag := time.Since(due); lag > timerLag {
			limit -= max(min(step, limit/2), timerLag)
		} else {
			limit -= step + lag
		}
		if limit <= 0 || ctx.Err() != nil {
			cancel()
			return
		}
		step = min(limit, slice)
		due = time.Now().Add(step)
		time.AfterFunc(step, endSlice)
	}
	timer := time.AfterFunc(delay+step, endSlice)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
