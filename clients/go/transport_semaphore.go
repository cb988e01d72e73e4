package redislock

import "context"

// A semaphore admits as many as its capacity, in order of arrival.
type semaphore chan struct{}

// take reports false if ctx ends first.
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
