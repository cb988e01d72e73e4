package redislock_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

// replacingHook prefixes the keys in a copy of the command, so the package cannot detect the prefix by looking at its
// own command.
type replacingHook struct{ prefixHook }

func (h replacingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if !strings.HasPrefix(cmd.Name(), "lock.") {
			return next(ctx, cmd)
		}
		other := redis.NewCmd(ctx, slices.Clone(cmd.Args())...)
		err := h.prefixHook.ProcessHook(next)(ctx, other)
		cmd.(*redis.Cmd).SetVal(other.Val())
		return err
	}
}

func TestEveryRequestPassesTheHooksWithItsContext(t *testing.T) {
	t.Parallel()
	for _, place := range []string{"client", "shard", "node"} {
		for _, hook := range []redis.Hook{prefixHook{}, replacingHook{}} {
			t.Run(fmt.Sprintf("%s/%T", place, hook), func(t *testing.T) {
				server := newServer(t)
				client, addHook := clientWithHooksOn(t, place, server.Options().Addr)
				defer client.Close()
				locks := redislock.New(client)
				check(t, <-acquireAndRelease(t.Context(), locks, "without a tenant"))
				addHook(hook)

				held := make([]*redislock.Lock, 200)
				done := make(chan error, len(held))
				// Pause writes so that requests pile up, as they would for a pipeline.
				check(t, server.Do(t.Context(), "CLIENT", "PAUSE", 200, "WRITE").Err())
				for i := range held {
					go func() {
						ctx := t.Context()
						if i/10 == 10 {
							ctx = context.WithValue(ctx, tenant{}, fmt.Sprint(i, ":"))
						}
						var err error
						held[i], err = locks.Acquire(ctx, fmt.Sprint(i), redislock.Wait(20*time.Second))
						done <- err
					}()
				}
				for range held {
					check(t, <-done)
				}
				for i := 100; i < 110; i++ {
					if key := fmt.Sprintf("%d:%d", i, i); server.Exists(t.Context(), key).Val() != 1 {
						t.Fatalf("%s is not locked", key)
					}
				}
				for _, lock := range held {
					go func() { done <- lock.Release(t.Context()) }()
				}
				for range held {
					check(t, <-done)
				}
			})
		}
	}
}

func clientWithHooksOn(t *testing.T, place, address string) (redis.UniversalClient, func(redis.Hook)) {
	var client interface {
		redis.UniversalClient
		ForEachShard(context.Context, func(context.Context, *redis.Client) error) error
	}
	switch place {
	case "shard":
		client = redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": address}, HeartbeatFrequency: time.Hour})
	case "node":
		client = redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: address}}}}, nil
		}})
	default:
		single := redis.NewClient(&redis.Options{Addr: address})
		return single, single.AddHook
	}
	return client, func(hook redis.Hook) {
		check(t, client.ForEachShard(t.Context(), func(_ context.Context, shard *redis.Client) error {
			shard.AddHook(hook)
			return nil
		}))
	}
}
