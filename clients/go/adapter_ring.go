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

// A ringAdapter serves a redis.Ring, and refuses all acquisitions while a shard is down. The Ring then routes that
// shard's keys to the other shards, where a held lock would look free.
type ringAdapter struct {
	*clientAdapter
	ring ringClient
	hash redis.ConsistentHash

	mu sync.Mutex
	// shards has every known shard by address, because a Ring lists only its live shards. The value is nil for a shard
	// that is configured but has never been seen alive.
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
		batchSize = 1 // No shard is known yet. The shards may have hooks, which rule out pipelines.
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

// publishers returns one publisher per shard, because the shards of a Ring do not forward messages to each other.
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
		// While a shard is down, a command may have gone to the wrong shard. Trust only replies that confirm a held
		// lock, because no other shard could give those.
		if down != nil && !allowed[i].isConfirmedBy(reply) {
			reply = result{err: down}
		}
		results[positions[i]] = reply
	}
	return results
}

// executeWatching executes the commands, and reports whether the number of live shards stayed at size. It polls that
// number, because a shard can fail and come back during one slow request.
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

// checkShards returns the number of live shards. It also returns an error if the Ring is closed, or is not routing keys
// to all of its shards.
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
			delete(a.shards, address) // The application has removed this shard with SetAddrs.
		default:
			return size, fmt.Errorf("%w: %s", errShardDown, address)
		}
	}
	// The Ring lists a recovered shard as live shortly before it routes keys to that shard again.
	if a.ring.Len() != size {
		return size, errShardDown
	}
	return size, nil
}

// liveShards returns the addresses and the number of the live shards, and records those shards in a.shards.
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
