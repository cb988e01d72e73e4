package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redislock"
)

func TestQuorum(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	server := newServer(t, "--loadmodule", filepath.Join(filepath.Dir(module), "libredis_quorum.so"),
		"--lock.quorum-max-ttl", "60000", "--quorum.node-timeout", "1500")
	check(t, server.Do(ctx, "LOCK.QUIET", "END").Err())
	check(t, server.ConfigSet(ctx, "quorum.nodes", server.Options().Addr).Err())
	check(t, redlock(ctx, filepath.Join(t.TempDir(), "down"), server.Options().Addr))

	// NewQuorum must also accept the options of an existing client, which go-redis has already filled in.
	locks := redislock.NewQuorum(server.Options())
	defer locks.Close()
	lock, err := locks.Acquire(ctx, "k")
	check(t, err)
	var calls []<-chan error
	for range 5 {
		calls = append(calls, acquireAndRelease(ctx, locks, "k"))
	}
	if _, ok, _ := locks.TryAcquire(ctx, "k", redislock.Wait(50*time.Millisecond)); ok {
		t.Error("two holders")
	}
	if err := lock.Guard(ctx, "INCR", []string{"n"}).Err(); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	check(t, lock.Release(ctx))
	for _, done := range calls {
		check(t, <-done)
	}
}

func TestHoldsEndInAnyOrderAndOnce(t *testing.T) {
	ctx, client := t.Context(), newClient(t)
	outer, err := redislock.New(client).Acquire(ctx, t.Name())
	check(t, err)
	inner, err := outer.Reenter()
	check(t, err)
	check(t, errors.Join(outer.Release(ctx), outer.Release(ctx)))
	if _, err := outer.Reenter(); err != redislock.ErrLost || outer.Held() || outer.Context().Err() == nil {
		t.Error("the released hold goes on:", err)
	}
	check(t, inner.Extend(inner.Context(), time.Minute))
	check(t, inner.Release(ctx))
	if client.Exists(ctx, t.Name()).Val() != 0 {
		t.Error("the lock is still taken")
	}
}

func TestRunReleasesAfterAPanic(t *testing.T) {
	ctx, client := t.Context(), newClient(t)
	defer func() {
		if recover() != "work" || client.Exists(ctx, t.Name()).Val() != 0 {
			t.Error("the panic was lost, or the lock is still taken")
		}
	}()
	redislock.New(client).Run(ctx, t.Name(), func(context.Context, *redislock.Lock) error { panic("work") })
}

func TestCallsOfALockKeepItsTenant(t *testing.T) {
	ctx, client := t.Context(), newClient(t)
	client.AddHook(prefixHook{})
	lock, err := redislock.New(client).Acquire(context.WithValue(ctx, tenant{}, "shop:"), t.Name())
	check(t, err)
	check(t, lock.Extend(ctx, time.Minute))
	check(t, lock.Guard(ctx, "TYPE", []string{"shop:n"}).Err())
	check(t, lock.Release(ctx))
}

func TestRingFindsWhatWasGuarded(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	ring, shards := newRing(t)
	locks := redislock.New(ring)
	for _, shard := range shards {
		key, lock := holdOn(t, locks, shard)
		check(t, lock.Guard(ctx, "SET", []string{"{" + key + "}n"}, 1).Err())
		check(t, ring.Get(ctx, "{"+key+"}n").Err())
		if err := lock.Guard(ctx, "SET", []string{"n"}, 1).Err(); !strings.Contains(fmt.Sprint(err), "hash tag") {
			t.Error(err)
		}
		check(t, lock.Release(ctx))
	}
}

func TestGuardPairsKeysWithValues(t *testing.T) {
	ctx, client := t.Context(), newClient(t)
	lock, err := redislock.New(client).Acquire(ctx, t.Name())
	check(t, err)
	for _, name := range []string{"MSET", "msetnx"} {
		keys := []string{name + ":a", name + ":b"}
		check(t, lock.Guard(ctx, name, keys, "x", "y").Err())
		if err := lock.Guard(ctx, name, keys).Err(); !strings.Contains(fmt.Sprint(err), "one value for each key") {
			t.Error(name, err)
		}
		if values := fmt.Sprint(client.MGet(ctx, keys...).Val()); values != "[x y]" {
			t.Error(name, values)
		}
	}
	check(t, lock.Release(ctx))
}

func TestGuardRefusesADuration(t *testing.T) {
	ctx, client, key := t.Context(), newClient(t), t.Name()+":data"
	err := redislock.New(client).Run(ctx, t.Name(), func(ctx context.Context, lock *redislock.Lock) error {
		return lock.Guard(ctx, "SET", []string{key}, 1, "EX", time.Second).Err()
	})
	if !strings.Contains(fmt.Sprint(err), "Duration 1s") || client.Exists(ctx, key).Val() != 0 {
		t.Error("the Duration was sent:", err)
	}
}
