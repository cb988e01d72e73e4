package redislock

import (
	"context"
	"errors"
	"syscall"
)

// A memoryServer is the MemoryServer of package redislocktest.
type memoryServer interface {
	OnLockMessage(channel string, deliver func(message string))
	OnLockRevoked(token int64, tell func())
}

// A memoryAdapter needs no subscription, since its server calls back. So no goroutine outlives a test.
type memoryAdapter struct {
	*clientAdapter
	server memoryServer
}

func (*memoryAdapter) publishers() []publisher { return nil }

func (a *memoryAdapter) execute(ctx context.Context, commands []command) []result {
	results := a.clientAdapter.execute(ctx, commands)
	for i := range results {
		// go-redis may have written a command before it met this error. Here there is nothing to withdraw.
		results[i].wasRefused = errors.Is(results[i].err, syscall.ECONNREFUSED)
	}
	return results
}
