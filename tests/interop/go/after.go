package main

import (
	"time"

	"redislock"
)

func shipWithPackage(name string) error {
	locks := redislock.New(client)

	lock, err := locks.Acquire(ctx, name, redislock.TTL(8*time.Second), redislock.Fixed())
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return ship(lock.Context(), name)
}
