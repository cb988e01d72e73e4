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
