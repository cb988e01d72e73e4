package redislock

import "context"

// A semaphore admits as many goroutines as the channel's capacity, in order of arrival.
type semaphore chan struct{}

// take waits for a free slot. It reports false if ctx ends first.
func (s semaphore) take(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case s <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s semaphore) give() { <-s }
