package redislock_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

func TestShutdownInTheOrderOfTheReadmeKeepsAHeldLock(t *testing.T) {
	t.Parallel()
	ctx, operator := context.Background(), newServer(t)
	client := redis.NewClient(&redis.Options{Addr: operator.Options().Addr})
	locks := redislock.New(client)
	lock, err := locks.Acquire(ctx, "k", redislock.TTL(6*time.Second))
	check(t, err)
	waiter := acquireAndRelease(ctx, locks, "k")

	var workers sync.WaitGroup
	workers.Go(func() {
		if err := <-waiter; !errors.Is(err, redislock.ErrClosed) {
			t.Error("the waiter got", err)
		}
		// Work until a renewal has moved the key's expiry.
		expiry := func() time.Duration { return operator.PExpireTime(ctx, "k").Val() }
		for first := expiry(); lock.Held() && expiry() == first; {
			time.Sleep(10 * time.Millisecond)
		}
		if err := lock.Release(ctx); err != nil {
			t.Error("the holder got", err)
		}
	})
	shutDown(locks, &workers, client)

	if operator.Exists(ctx, "k").Val() != 0 {
		t.Error("the lock was not released")
	}
}

func TestSecondLockOfAHolderGetsErrClosedAfterClose(t *testing.T) {
	t.Parallel()
	locks := redislock.New(newServer(t))
	check(t, locks.Run(context.Background(), "first", func(ctx context.Context, _ *redislock.Lock) error {
		check(t, locks.Close())
		wantError(t, <-acquireAndRelease(ctx, locks, "second"), redislock.ErrClosed)
		return nil
	}))
}

func TestWaitBeforeCloseLetsHoldersAndWaitersTakeASecondLock(t *testing.T) {
	t.Parallel()
	locks := redislock.New(newServer(t))
	var workers sync.WaitGroup
	results := make([]error, 2)
	for i := range results {
		workers.Go(func() {
			results[i] = locks.Run(context.Background(), "first", func(ctx context.Context, _ *redislock.Lock) error {
				return <-acquireAndRelease(ctx, locks, "second")
			})
		})
	}
	workers.Wait()
	check(t, locks.Close())
	check(t, errors.Join(results...))
}
