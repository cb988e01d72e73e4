package main

import (
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
)

func shipWithRedsync(name string) error {
	mutexes := redsync.New(goredis.NewPool(client))

	mutex := mutexes.NewMutex(name)
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	defer mutex.UnlockContext(ctx)
	return ship(ctx, name)
}

func shipWithBSM(name string) error {
	locker := redislock.New(client)

	lock, err := locker.Obtain(ctx, name, 30*time.Second, &redislock.Options{
		RetryStrategy: redislock.LinearBackoff(100 * time.Millisecond),
	})
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return ship(ctx, name)
}
