package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

// newRing starts two servers, and returns a Ring over them and a direct client for each server.
func newRing(t *testing.T) (*redis.Ring, []*redis.Client) {
	options := &redis.RingOptions{Addrs: map[string]string{}, HeartbeatFrequency: 50 * time.Millisecond}
	var shards []*redis.Client
	for i := range 2 {
		shards = append(shards, newServer(t))
		options.Addrs[fmt.Sprint(i)] = shards[i].Options().Addr
	}
	ring := redis.NewRing(options)
	t.Cleanup(func() { ring.Close() })
	return ring, shards
}

// holdOn acquires a lock whose key is on the given shard.
func holdOn(t *testing.T, locks *redislock.Locks, shard *redis.Client) (string, *redislock.Lock) {
	for i := range 100 {
		key := fmt.Sprint(shard.Options().Addr, ":", i)
		lock, err := locks.Acquire(t.Context(), key)
		check(t, err)
		if shard.Exists(t.Context(), key).Val() == 1 {
			return key, lock
		}
		check(t, lock.Release(t.Context()))
	}
	t.Fatal("no key is on the shard")
	return "", nil
}

func TestRingGrantsNothingWhileAShardIsDown(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	ring, shards := newRing(t)
	locks := redislock.New(ring)
	key, stranded := holdOn(t, locks, shards[0])
	_, healthy := holdOn(t, locks, shards[1])

	check(t, shards[0].Do(ctx, "ACL", "SETUSER", "default", "-ping").Err())
	until(t, "the Ring drops the shard", func() bool { return ring.Len() == 1 })
	for _, locks := range []*redislock.Locks{locks, redislock.New(struct{ *redis.Ring }{ring})} {
		_, err := locks.Acquire(ctx, key, redislock.Wait(0))
		if err == nil || !strings.Contains(err.Error(), "down: "+shards[0].Options().Addr) {
			t.Fatalf("a second caller gets %v", err)
		}
	}
	check(t, healthy.Release(ctx))

	check(t, shards[0].Do(ctx, "ACL", "SETUSER", "default", "+ping").Err())
	check(t, stranded.Release(ctx))
	check(t, <-acquireAndRelease(ctx, locks, key))
}

func TestRingNotifiesFromEveryShard(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	ring, shards := newRing(t)
	locks := redislock.New(ring)
	for _, shard := range shards {
		check(t, shard.ConfigSet(ctx, "lock.max-keep", "600000").Err())
		key, lock := holdOn(t, locks, shard)
		done := acquireAndRelease(ctx, locks, key, redislock.Keep(10*time.Minute))
		until(t, "it waits", func() bool { return waiters(shard, key) == 1 && subscriptions(shard) == 1 })
		check(t, lock.Release(ctx))
		check(t, <-done)
	}
}

func TestRingThatShrinksAndCloses(t *testing.T) {
	t.Parallel()
	ring, shards := newRing(t)
	locks := redislock.New(ring)
	ring.SetAddrs(map[string]string{"0": shards[0].Options().Addr})
	check(t, <-acquireAndRelease(context.Background(), locks, "k"))
	ring.Close()
	if err := <-acquireAndRelease(context.Background(), locks, "k"); !errors.Is(err, redis.ErrClosed) {
		t.Errorf("a closed Ring gives %v", err)
	}
}
