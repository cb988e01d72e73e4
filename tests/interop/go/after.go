package main

import "redislock"

func shipWithPackage(name string) error {
	locks := redislock.New(client)

	lock, err := locks.Acquire(ctx, name)
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return ship(lock.Context(), name)
}
