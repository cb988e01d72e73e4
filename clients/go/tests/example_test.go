package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

func Example() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()

	locks := redislock.New(client)
	lock, err := locks.Acquire(ctx, "order:17")
	if err != nil {
		panic(err)
	}
	defer lock.Release(ctx)

	// Nobody else works on this order now. And if the lock is lost meanwhile, the server refuses the write,
	// because it comes with the token of an earlier holder.
	err = client.Do(lock.Context(), "LOCK.GUARD", "order:17", lock.Token(),
		"SET", "order:17:state", "shipped").Err()
	fmt.Println(err)
	// Output: <nil>
}

func ExampleWait() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	locks := redislock.New(client)
	other, err := locks.Acquire(ctx, "report")
	if err != nil {
		panic(err)
	}
	defer other.Release(ctx)

	_, err = locks.Acquire(ctx, "report", redislock.Wait(10*time.Millisecond))
	if errors.Is(err, redislock.ErrBusy) {
		fmt.Println("somebody else writes the report")
	}
	// Output: somebody else writes the report
}

func ExampleOwner() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	locks := redislock.New(client)
	defer locks.Close()

	owner := redislock.Owner("transfer:4711")
	from, err := locks.Acquire(ctx, "account:4", owner)
	if err != nil {
		panic(err)
	}
	defer from.Release(ctx)

	_, err = locks.Acquire(ctx, "account:4", owner)
	fmt.Println(errors.Is(err, redislock.ErrDeadlock)) // true

	// Output: true
}
