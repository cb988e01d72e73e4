package redislock

import (
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

type clusterClient interface {
	Options() *redis.ClusterOptions
	MasterForKey(ctx context.Context, key string) (*redis.Client, error)
	ReloadState(ctx context.Context)
}

type clusterAdapter struct {
	*clientAdapter
	cluster  clusterClient
	hasSlots atomic.Bool // Until the client has loaded the slots, MasterForKey does I/O.
}

func (a *clusterAdapter) limits() (connections, batchSize int) {
	knowsNodes := a.hasSlots.Load()
	connections, batchSize = a.clientAdapter.limits()
	if !knowsNodes {
		batchSize = 1 // They may have hooks.
	}
	return connections, batchSize
}

func (a *clusterAdapter) serverOf(key string) string {
	if a.hasSlots.Load() {
		if primary, err := a.cluster.MasterForKey(endedContext, key); err == nil {
			a.noteHooks(primary)
			return primary.Options().Addr
		}
	}
	return ""
}

func (a *clusterAdapter) execute(ctx context.Context, commands []command) []result {
	if !a.hasSlots.Load() {
		primary, err := a.cluster.MasterForKey(ctx, commands[0].key())
		if err != nil {
			return failures(len(commands), err)
		}
		a.noteHooks(primary)
		a.hasSlots.Store(true)
	}
	return a.clientAdapter.execute(ctx, commands)
}

func (a *clusterAdapter) lookUpPrimary() { a.cluster.ReloadState(context.Background()) }
