package redislock_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"redislock"
	"redislock/redislocktest"
)

var threeKeys = []string{"c", "a", "b", "a"}

// waitForC starts a call that acquires the keys a and b, and then waits for the occupied key c.
func waitForC(
	t *testing.T, ctx context.Context, server *redislocktest.MemoryServer, locks *redislock.Locks, options ...redislock.Option,
) <-chan error {
	check(t, server.Occupy("c"))
	done := make(chan error, 1)
	go func() {
		done <- locks.RunAll(ctx, threeKeys, func(ctx context.Context, _ *redislock.MultiLock) error { return ctx.Err() }, options...)
	}()
	synctest.Wait()
	wantHeld(t, server, "a", "b", "c")
	return done
}

func TestSeveralKeysShareOneWait(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		check(t, errors.Join(server.Occupy("a"), server.Occupy("c")))
		began := time.Now()
		time.AfterFunc(3*time.Second, func() { server.Revoke("a") })
		_, err := locks.AcquireAll(t.Context(), threeKeys, redislock.Wait(5*time.Second))
		wantError(t, err, redislock.ErrBusy)
		wantTime(t, began, 5*time.Second, 5*time.Second)
		wantHeld(t, server, "c")
	})
}

func TestSeveralKeysAreGivenBackHalfWay(t *testing.T) {
	for _, want := range []error{context.Canceled, redislock.ErrClosed} {
		inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done := waitForC(t, ctx, server, locks)
			if want == context.Canceled {
				cancel()
			} else {
				check(t, locks.Close())
				wantHeld(t, server, "c")
			}
			wantError(t, <-done, want)
			wantHeld(t, server, "c")
		})
	}
}

func TestSeveralKeysKeepTheCancellationGraceInAnOutage(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		done := waitForC(t, ctx, server, locks)
		server.SetReachable(false)
		wantError(t, <-done, context.DeadlineExceeded)
		wantTime(t, began, time.Second, 1250*time.Millisecond)
		server.SetReachable(true)
		time.Sleep(time.Second)
		wantHeld(t, server, "c")
	})
}

func TestSeveralKeysKeepTheGraceInAnOutage(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		began := time.Now()
		done := waitForC(t, t.Context(), server, locks, redislock.Wait(time.Second))
		server.SetReachable(false)
		wantError(t, <-done, syscall.ECONNREFUSED)
		wantTime(t, began, time.Second, 2*time.Second)
	})
}

func TestSeveralKeysAreReleasedWithinTheFailoverTimeout(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		lock, err := locks.AcquireAll(t.Context(), threeKeys, redislock.FailoverTimeout(2*time.Second))
		check(t, err)
		server.SetReachable(false)
		began := time.Now()
		wantError(t, lock.Release(t.Context()), syscall.ECONNREFUSED)
		wantTime(t, began, 2*time.Second, 2250*time.Millisecond)
		server.SetReachable(true)
		time.Sleep(time.Second)
		wantHeld(t, server)
	})
}

func TestSeveralKeysStartOverAfterALoss(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		done := waitForC(t, t.Context(), server, locks, redislock.Owner("job"))
		rival := make(chan *redislock.Lock)
		go func() {
			lock, _ := locks.Acquire(t.Context(), "a")
			rival <- lock
		}()
		synctest.Wait()
		check(t, server.Revoke("a"))
		lock := <-rival
		synctest.Wait()
		wantHeld(t, server, "a", "c")
		check(t, errors.Join(server.Revoke("c"), lock.Release(t.Context())))
		check(t, <-done)
		wantHeld(t, server)
	})
}

// The test is repeated, because the random pauses between retries decide which request reaches the server first.
func TestANamedOwnerStartsOverWithoutWaitingForItself(t *testing.T) {
	for range 50 {
		inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
			done := waitForC(t, t.Context(), server, locks, redislock.Owner("job"))
			server.SetReachable(false)
			check(t, server.Revoke("b"))
			time.Sleep(5 * time.Second)
			check(t, server.Revoke("c"))
			server.SetReachable(true)
			check(t, <-done)
		})
	}
}

func TestClosingEndsACallThatIsAboutToStartOver(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		done := waitForC(t, t.Context(), server, locks)
		server.SetReachable(false)
		check(t, server.Revoke("b"))
		time.Sleep(time.Second)
		began := time.Now()
		if locks.Close() == nil {
			t.Error("an unreachable server confirmed the withdrawal")
		}
		wantError(t, <-done, redislock.ErrClosed)
		wantTime(t, began, 0, time.Second)
		server.SetReachable(true)
		time.Sleep(time.Second)
	})
}

func TestTheLossOfOneKeyIsTheLossOfAll(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		lock, err := locks.AcquireAll(t.Context(), threeKeys)
		check(t, err)
		if tokens := lock.Tokens(); len(tokens) != 3 || tokens["a"] >= tokens["b"] || threeKeys[0] != "c" {
			t.Error(tokens, threeKeys)
		}
		told := lock.Context().Done()
		check(t, server.Revoke("b"))
		<-told
		wantError(t, context.Cause(lock.Context()), redislock.ErrLost)
		time.Sleep(time.Hour)
		wantHeld(t, server, "a", "c")
		if lock.Held() {
			t.Error("it is held")
		}
		wantError(t, lock.Release(t.Context()), redislock.ErrLost)
		wantHeld(t, server)
	})
}

func TestSeveralKeysRefuseOtherKinds(t *testing.T) {
	inMemory(t, func(t *testing.T, _ *redislocktest.MemoryServer, locks *redislock.Locks) {
		for _, option := range []redislock.Option{
			redislock.Shared(), redislock.Limit(2), redislock.Fixed(), redislock.HoldAtLeast(time.Second),
			redislock.HoldAtMost(time.Second),
		} {
			_, err := locks.AcquireAll(t.Context(), threeKeys, option)
			wantError(t, err, errors.ErrUnsupported)
		}
		if _, err := locks.AcquireAll(t.Context(), nil); err == nil {
			t.Error("no keys were locked")
		}
	})
}
