package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

type tenant struct{}

// prefixHook prefixes keys with the tenant from the context. It changes single commands only, not pipelines.
type prefixHook struct{}

func (prefixHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (prefixHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (prefixHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if prefix, ok := ctx.Value(tenant{}).(string); ok && strings.HasPrefix(cmd.Name(), "lock.") {
			cmd.Args()[1] = fmt.Sprint(prefix, cmd.Args()[1])
		}
		return next(ctx, cmd)
	}
}

// A wrapper is an application's own client type. Its func field makes it unusable as a map key.
type wrapper struct {
	redis.UniversalClient
	do func(context.Context, []any) *redis.Cmd
}

func (w wrapper) Do(ctx context.Context, arguments ...any) *redis.Cmd { return w.do(ctx, arguments) }

func TestPrefixesHoldUnderLoad(t *testing.T) {
	t.Parallel()
	plain, hooked := newServer(t), newServer(t)
	hooked.AddHook(prefixHook{})
	wrapped := wrapper{plain, func(ctx context.Context, arguments []any) *redis.Cmd {
		arguments[1] = fmt.Sprint(ctx.Value(tenant{}), arguments[1])
		return plain.Do(ctx, arguments...)
	}}
	for _, client := range []redis.UniversalClient{hooked, wrapped} {
		locks := redislock.New(client)
		const tenants = 200
		done := make(chan error, tenants)
		for i := range tenants {
			go func() {
				ctx := context.WithValue(t.Context(), tenant{}, fmt.Sprint(i, ":"))
				_, err := locks.Acquire(ctx, "k", redislock.Wait(10*time.Second))
				done <- err
			}()
		}
		for range tenants {
			check(t, <-done)
		}
		if keys := client.Keys(t.Context(), "*:k").Val(); len(keys) != tenants {
			t.Errorf("%T: %d keys have a prefix", client, len(keys))
		}
	}
}

func TestOnlyAPositiveIntegerIsAToken(t *testing.T) {
	t.Parallel()
	for _, reply := range []any{"17", "QUEUED", int64(-1), true, nil, []any{int64(17)}} {
		client := wrapper{newClient(t), func(context.Context, []any) *redis.Cmd { return redis.NewCmdResult(reply, nil) }}
		_, err := redislock.New(client).Acquire(t.Context(), "k", redislock.Wait(0))
		if err == nil || !strings.Contains(err.Error(), "unexpected reply") {
			t.Errorf("%#v gives %v", reply, err)
		}
	}
}

func TestNewForEachCallSharesOneSubscription(t *testing.T) {
	t.Parallel()
	client := newServer(t)
	lock := acquire(t, redislock.New(client), t.Context())
	var calls []<-chan error
	for range 100 {
		calls = append(calls, acquireAndRelease(t.Context(), redislock.New(client), t.Name()))
	}
	until(t, "all wait", func() bool { return waiters(client, t.Name()) == 100 && subscriptions(client) > 0 })
	if count := subscriptions(client); count != 1 {
		t.Errorf("%d subscriptions", count)
	}
	check(t, redislock.New(client).Close()) // Closing another Locks of the same client must not affect these calls.
	check(t, lock.Release(t.Context()))
	for _, done := range calls {
		check(t, <-done)
	}
}

func TestADroppedClientIsCollected(t *testing.T) {
	t.Parallel()
	type ownClient struct{ *redis.Client }
	var isCollected atomic.Bool
	client := &ownClient{newClient(t)}
	runtime.SetFinalizer(client, func(*ownClient) { isCollected.Store(true) })
	check(t, <-acquireAndRelease(t.Context(), redislock.New(client), t.Name()))
	until(t, "it is collected", func() bool {
		runtime.GC()
		return isCollected.Load()
	})
}

func TestTheErrorOfAContextCarriesTheCause(t *testing.T) {
	t.Parallel()
	// With such a long back-off, go-redis does not return the connection error before the deadline.
	client := redis.NewClient(&redis.Options{Addr: freeAddress(), MinRetryBackoff: time.Minute, MaxRetryBackoff: time.Minute})
	defer client.Close()
	until(t, "the error names both", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := redislock.New(client).Acquire(ctx, "k")
		return errors.Is(err, context.DeadlineExceeded) && errors.Is(err, syscall.ECONNREFUSED)
	})
}

func TestContextsEndCallsOfAClientWithoutTimeouts(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := redis.NewClient(&redis.Options{Addr: server.Options().Addr, ReadTimeout: -1})
	defer client.Close()
	locks := redislock.New(client)
	lock := acquire(t, locks, t.Context(), redislock.TTL(time.Hour))
	check(t, server.Do(t.Context(), "CLIENT", "PAUSE", 60000, "WRITE").Err())

	acquireAnother := func(ctx context.Context) error { return <-acquireAndRelease(ctx, locks, "other") }
	for _, call := range []func(context.Context) error{lock.Release, acquireAnother} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if err := call(ctx); err != context.DeadlineExceeded {
			t.Errorf("the call returns %v", err)
		}
	}
	if cause := context.Cause(lock.Context()); cause == nil || cause == redislock.ErrLost {
		t.Errorf("after the release, the cause is %v", cause)
	}
	check(t, server.ClientUnpause(t.Context()).Err())
	until(t, "nothing is left", func() bool { return server.DBSize(t.Context()).Val() == 0 })
}
