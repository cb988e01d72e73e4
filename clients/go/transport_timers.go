package redislock

import (
	"context"
	mathrand "math/rand/v2"
	"time"
)

// A backoff yields growing pauses. Its zero value starts with the shortest.
type backoff struct {
	pause        time.Duration
	alternatives int // How many more servers are tried before each pause.
	tried        int
}

// untried returns how many servers are left before the next pause.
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

// A rateLimit allows something once per lookup interval.
type rateLimit struct{ last time.Time }

func (r *rateLimit) allow() bool {
	if time.Since(r.last) < lookupInterval {
		return false
	}
	r.last = time.Now()
	return true
}

// sleep waits for a time or a wake-up, and reports whether ctx is still alive.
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

// withRunningTimeout ends a context after delay and then limit. Time in which the process was stopped or throttled
// counts towards limit only up to a slice, so that a reply that has arrived meanwhile is still read.
func withRunningTimeout(ctx context.Context, delay, limit time.Duration) (context.Context, context.CancelFunc) {
	const slice, timerLag = 100 * time.Millisecond, 25 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	step := min(limit, slice)
	due := time.Now().Add(delay + step)
	var endSlice func()
	endSlice = func() {
		if lag := time.Since(due); lag > timerLag { // A late last slice is repeated, each time shorter.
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
