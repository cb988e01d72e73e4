package redislock

import (
	"context"
	"errors"
	"syscall"
)

// memoryServer has the methods by which this package recognises a redislocktest.MemoryServer.
type memoryServer interface {
	OnLockMessage(channel string, deliver func(message string))
	OnLockRevoked(token int64, tell func())
	AfterLockRevoked(token int64, wait func())
}

// A memoryAdapter serves a MemoryServer, which delivers notifications through a callback. The adapter therefore needs
// no subscription, whose goroutine would outlive the application's test.
type memoryAdapter struct {
	*clientAdapter
	server memoryServer
}

func (*memoryAdapter) publishers() []publisher { return nil }

func (a *memoryAdapter) execute(ctx context.Context, commands []command) []result {
	results := a.clientAdapter.execute(ctx, commands)
	for i := range results {
		// With a real server, go-redis may have sent the command before a retry was refused. A MemoryServer that
		// refuses a command has never seen it, so nothing has to be withdrawn.
		results[i].wasRefused = errors.Is(results[i].err, syscall.ECONNREFUSED)
	}
	return results
}
