package redislock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

var errShardDown = errors.New("redislock: a shard of the Ring is down")

type ringClient interface {
	Options() *redis.RingOptions
	Len() int
	ForEachShard(ctx context.Context, fn func(context.Context, *redis.Client) error) error
}

// A ringAdapter grants nothing while a shard is down. A Ring sends the keys of that shard to the others then, where
// their locks look free.
type ringAdapter struct {
	*clientAdapter
	ring ringClient
	hash redis.ConsistentHash

	mu sync.Mutex
	// A Ring lists only its live shards, so this remembers all, by address. Nil: configured, but never seen.
	shards map[string]*redis.Client
}

func newRingAdapter(base *clientAdapter, ring ringClient) *ringAdapter {
	a := &ringAdapter{clientAdapter: base, ring: ring, shards: map[string]*redis.Client{}}
	var names []string
	for name, address := range ring.Options().Addrs {
		names = append(names, name)
		a.shards[address] = nil
	}
	if len(names) > 0 {
		a.hash = ring.Options().NewConsistentHash(names)
	}
	a.liveShards()
	return a
}

func (a *ringAdapter) limits() (connections, batchSize int) {
	shards := a.knownShards()
	for _, shard := range shards {
		a.noteHooks(shard)
	}
	connections, batchSize = a.clientAdapter.limits()
	if len(shards) == 0 {
		batchSize = 1 // Those to come may have hooks.
	}
	return connections, batchSize
}

func (a *ringAdapter) serverOf(key string) string {
	if a.hash == nil {
		return ""
	}
	return a.hash.Get(hashTag(key))
}

func (a *ringAdapter) unconnected(key string) *redis.Options {
	a.mu.Lock()
	defer a.mu.Unlock()
	if shard := a.shards[a.ring.Options().Addrs[a.serverOf(key)]]; shard != nil {
		return optionsIfUnconnected(shard)
	}
	return nil
}

// hashTag returns the part of a key that decides its shard.
func hashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, ok := strings.Cut(rest, "}"); ok && tag != "" {
		return tag
	}
	return key
}

// Shards do not pass messages on, so each needs a subscription.
func (a *ringAdapter) publishers() (all []publisher) {
	for _, shard := range a.knownShards() {
		all = append(all, publisherOf(shard))
	}
	return all
}

func (a *ringAdapter) knownShards() []redis.UniversalClient {
	a.mu.Lock()
	defer a.mu.Unlock()
	var clients []redis.UniversalClient
	for _, shard := range a.shards {
		if shard != nil {
			clients = append(clients, shard)
		}
	}
	return clients
}

func (a *ringAdapter) execute(ctx context.Context, commands []command) []result {
	size, down := a.checkShards()
	results := failures(len(commands), down)
	var allowed []command
	var positions []int
	for i, c := range commands {
		if down == nil || !c.mayGrant() {
			allowed, positions = append(allowed, c), append(positions, i)
		}
	}
	if len(allowed) == 0 {
		return results
	}
	replies, isStable := a.executeWatching(ctx, allowed, size)
	if down == nil && !isStable {
		down = errShardDown
	}
	for i, reply := range replies {
		// Only the right shard can confirm a hold. Any other reply may come from the wrong one.
		if down != nil && !allowed[i].isConfirmedBy(reply) {
			reply = result{err: down}
		}
		results[positions[i]] = reply
	}
	return results
}

// executeWatching also reports whether the Ring kept its size, since a shard can go and return during a slow attempt.
func (a *ringAdapter) executeWatching(ctx context.Context, commands []command, size int) ([]result, bool) {
	done := make(chan []result)
	go func() { done <- a.clientAdapter.execute(ctx, commands) }()
	ticker := time.NewTicker(max(a.ring.Options().HeartbeatFrequency/100, time.Millisecond))
	defer ticker.Stop()
	for a.ring.Len() == size {
		select {
		case results := <-done:
			return results, a.ring.Len() == size
		case <-ticker.C:
		}
	}
	return <-done, false
}

// checkShards returns the number of live shards, and an error unless keys are spread over all shards.
func (a *ringAdapter) checkShards() (int, error) {
	live, size := a.liveShards()
	if size == 0 && isClosed(a.client) {
		return size, redis.ErrClosed
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for address, shard := range a.shards {
		switch {
		case live[address]:
		case shard != nil && isClosed(shard):
			delete(a.shards, address) // SetAddrs has removed it.
		default:
			return size, fmt.Errorf("%w: %s", errShardDown, address)
		}
	}
	// A shard is listed as live a moment before it gets its keys back.
	if a.ring.Len() != size {
		return size, errShardDown
	}
	return size, nil
}

// liveShards returns the addresses and the number of the live shards, and remembers them.
func (a *ringAdapter) liveShards() (live map[string]bool, size int) {
	live = map[string]bool{}
	a.ring.ForEachShard(context.Background(), func(_ context.Context, shard *redis.Client) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		address := shard.Options().Addr
		a.shards[address], live[address] = shard, true
		size++
		return nil
	})
	return live, size
}

func isClosed(client redis.UniversalClient) bool {
	return errors.Is(client.Ping(endedContext).Err(), redis.ErrClosed)
}
