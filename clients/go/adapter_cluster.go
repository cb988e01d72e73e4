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
	hasSlots atomic.Bool // Whether the client has loaded the slot map. Until then, MasterForKey does I/O.
}

func (a *clusterAdapter) limits() (connections, batchSize int) {
	knowsNodes := a.hasSlots.Load()
	connections, batchSize = a.clientAdapter.limits()
	if !knowsNodes {
		batchSize = 1 // The nodes are not known yet and may have hooks, which rule out pipelines.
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

func (a *clusterAdapter) unconnected(key string) *redis.Options {
	if a.hasSlots.Load() {
		primary, err := a.cluster.MasterForKey(endedContext, key)
		if err != nil {
			return nil
		}
		return optionsIfUnconnected(primary)
	}
	cluster := a.cluster.Options()
	if len(cluster.Addrs) == 0 {
		return nil
	}
	seed := &redis.Options{Network: "tcp", Addr: cluster.Addrs[0], TLSConfig: cluster.TLSConfig, DialTimeout: attemptTimeout}
	if seed.Dialer = cluster.Dialer; seed.Dialer == nil {
		seed.Dialer = redis.NewDialer(seed)
	}
	return seed
}

func (a *clusterAdapter) lookUpPrimary() { a.cluster.ReloadState(context.Background()) }

// publishers subscribes on the primary if the client has the option ClusterSlots. go-redis sets that option under
// Sentinel to read from replicas, so there may be no real cluster. go-redis could then subscribe on a replica, which
// would not receive the module's messages.
func (a *clusterAdapter) publishers() []publisher {
	if a.cluster.Options().ClusterSlots == nil {
		return a.clientAdapter.publishers()
	}
	return []publisher{func(ctx context.Context, channel string) (subscription, error) {
		primary, err := a.cluster.MasterForKey(ctx, channel)
		if err != nil {
			return nil, err
		}
		return publisherOf(primary)(ctx, channel)
	}}
}

func (a *clusterAdapter) hasLeft(ctx context.Context, channel string) bool {
	if a.cluster.Options().ClusterSlots == nil {
		return false
	}
	primary, err := a.cluster.MasterForKey(ctx, channel)
	return err == nil && lacksSubscriber(ctx, primary, channel)
}
