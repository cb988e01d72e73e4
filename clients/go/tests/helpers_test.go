package redislock_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newServer returns the client of a server that only this test uses.
func newServer(t *testing.T, settings ...string) *redis.Client {
	address := freeAddress()
	stop := startServer(address, settings...)
	client := redis.NewClient(&redis.Options{Addr: address})
	t.Cleanup(func() {
		client.Close()
		stop()
	})
	return client
}

func acquireAndRelease(ctx context.Context, locks *redislock.Locks, key string, options ...redislock.Option) <-chan error {
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		lock, err := locks.Acquire(ctx, key, options...)
		if err == nil {
			err = lock.Release(ctx)
		}
		done <- err
	}()
	return done
}

func waiters(client *redis.Client, key string) int {
	queue, _ := client.Do(context.Background(), "LOCK.QUEUE", key, "COUNT", 1000).Slice()
	return len(queue)
}

func subscriptions(client *redis.Client) int {
	return len(client.PubSubChannels(context.Background(), "redis-lock:*").Val())
}
