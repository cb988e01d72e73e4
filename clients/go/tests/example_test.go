package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
	"redislock/redislocktest"
)

func Example() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	locks := redislock.New(client)

	lock, err := locks.Acquire(ctx, "lock:order:17")
	if err != nil {
		panic(err)
	}
	defer lock.Release(ctx)
	fmt.Println("held:", lock.Held())
	// Output: held: true
}

func ship(ctx context.Context, token int64) error {
	fmt.Println("shipped with a token:", token > 0)
	return ctx.Err()
}

func writeReport(ctx context.Context) error {
	fmt.Println("report")
	return ctx.Err()
}

func watchdog(ctx context.Context, locks *redislock.Locks) error {
	return locks.Run(ctx, "lock:order:17", func(ctx context.Context, lock *redislock.Lock) error {
		return ship(ctx, lock.Token())
	}, redislock.Wait(5*time.Second))
}

func TestLostOrder(t *testing.T) {
	server := redislocktest.NewMemoryServer()
	locks := redislock.New(server)

	err := locks.Run(context.Background(), "lock:order:17", func(ctx context.Context, lock *redislock.Lock) error {
		if err := server.Revoke("lock:order:17"); err != nil {
			t.Fatal(err)
		}
		return ship(ctx, lock.Token())
	})
	if !errors.Is(err, redislock.ErrLost) || len(server.HeldKeys()) > 0 {
		t.Error("the loss was missed:", err)
	}
}

func transfer(ctx context.Context, tokens map[string]int64) error {
	fmt.Println("transferred with tokens:", len(tokens))
	return ctx.Err()
}

func severalKeys(ctx context.Context, locks *redislock.Locks) error {
	keys := []string{"lock:account:9", "lock:account:4"}
	return locks.RunAll(ctx, keys, func(ctx context.Context, lock *redislock.MultiLock) error {
		return transfer(ctx, lock.Tokens()) // a token for each key
	}, redislock.Wait(5*time.Second))
}

func try(ctx context.Context, locks *redislock.Locks) error {
	lock, ok, err := locks.TryAcquire(ctx, "report")
	if !ok {
		return err // nil if the lock is busy
	}
	defer lock.Release(ctx)
	return writeReport(lock.Context())
}

func fixedLease(ctx context.Context, locks *redislock.Locks) error {
	lock, ok, err := locks.TryAcquire(ctx, "report", redislock.Fixed(), redislock.TTL(time.Minute))
	if !ok {
		return err // nil if the lock is busy
	}
	defer lock.Release(ctx)
	if err := lock.Extend(ctx, 2*time.Minute); err != nil {
		return err
	}
	return writeReport(lock.Context())
}

func reentrant(ctx context.Context, locks *redislock.Locks) error {
	return locks.Run(ctx, "lock:order:17", func(ctx context.Context, outer *redislock.Lock) error {
		inner, err := outer.Reenter()
		if err != nil {
			return err
		}
		defer inner.Release(ctx)
		return ship(inner.Context(), inner.Token())
	})
}

func redlock(ctx context.Context, first, second string) error {
	locks := redislock.NewQuorum(&redis.Options{Addr: first}, &redis.Options{Addr: second})
	defer locks.Close()
	lock, err := locks.Acquire(ctx, "lock:order:17")
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return ship(lock.Context(), lock.Token())
}

func scheduledJob(ctx context.Context, locks *redislock.Locks) error {
	lock, ok, err := locks.TryAcquire(ctx, "nightly", redislock.HoldAtLeast(30*time.Second))
	if !ok {
		return err // nil if the lock is busy
	}
	defer lock.Release(ctx)
	return writeReport(lock.Context())
}

func limitedHold(ctx context.Context, locks *redislock.Locks) error {
	return locks.Run(ctx, "lock:order:17", func(ctx context.Context, lock *redislock.Lock) error {
		return ship(ctx, lock.Token())
	}, redislock.HoldAtMost(10*time.Minute))
}

func guardedWrite(ctx context.Context, locks *redislock.Locks) error {
	return locks.Run(ctx, "{item:7}", func(ctx context.Context, lock *redislock.Lock) error {
		return lock.Guard(ctx, "DECRBY", []string{"{item:7}:stock"}, 1).Err()
	})
}

func passOn(ctx context.Context, locks *redislock.Locks, lock *redislock.Lock) error {
	handle, err := lock.Export(ctx)
	if err != nil {
		return err
	}
	// In the worker:
	resumed, err := locks.Resume(ctx, handle)
	if err != nil {
		return err
	}
	return resumed.Release(ctx)
}

func forceRelease(ctx context.Context, locks *redislock.Locks) error {
	info, err := locks.Inspect(ctx, "nightly")
	if err == nil && info.Locked {
		_, err = locks.ForceRelease(ctx, info.Holders[0])
	}
	return err
}

func ExampleLocks() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	locks := redislock.New(client)
	client.Set(ctx, "{item:7}:stock", 5, 0)
	fmt.Println(errors.Join(
		watchdog(ctx, locks),
		severalKeys(ctx, locks),
		try(ctx, locks),
		fixedLease(ctx, locks),
		reentrant(ctx, locks),
		scheduledJob(ctx, locks),
		scheduledJob(ctx, locks),
		forceRelease(ctx, locks),
		guardedWrite(ctx, locks),
		locks.Run(ctx, "video:9", func(_ context.Context, lock *redislock.Lock) error { return passOn(ctx, locks, lock) }),
	))
	fmt.Println(client.Get(ctx, "{item:7}:stock").Val(), client.Exists(ctx, "lock:order:17", "report", "nightly", "video:9").Val())
	// Output:
	// shipped with a token: true
	// transferred with tokens: 2
	// report
	// report
	// shipped with a token: true
	// report
	// <nil>
	// 4 0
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

	owner := redislock.Owner(fmt.Sprintf("transfer:%x", rand.Uint64()))
	from, err := locks.Acquire(ctx, "account:4", owner)
	if err != nil {
		panic(err)
	}
	defer from.Release(ctx)

	_, err = locks.Acquire(ctx, "account:4", owner)
	fmt.Println(errors.Is(err, redislock.ErrDeadlock)) // true

	// Output: true
}

func shutDown(locks *redislock.Locks, workers *sync.WaitGroup, client *redis.Client) {
	locks.Close()  // waiting goroutines get ErrClosed, and held locks are still renewed
	workers.Wait() // the holders finish, and release
	client.Close()
}
