package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"redislock"
	"redislock/redislocktest"
)

// inMemory runs a test with a MemoryServer and a fake clock. It closes nothing, so the test fails if the package leaves
// a goroutine running.
func inMemory(t *testing.T, test func(*testing.T, *redislocktest.MemoryServer, *redislock.Locks)) {
	synctest.Test(t, func(t *testing.T) {
		server := redislocktest.NewMemoryServer()
		test(t, server, redislock.New(server))
	})
}

func wantHeld(t *testing.T, server *redislocktest.MemoryServer, keys ...string) {
	t.Helper()
	if held := server.HeldKeys(); !slices.Equal(held, keys) {
		t.Fatalf("held are %q, not %q", held, keys)
	}
}

func wantError(t *testing.T, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("the error is %v, not %v", err, kind)
	}
}

func wantTime(t *testing.T, began time.Time, least, most time.Duration) {
	t.Helper()
	if took := time.Since(began); took < least || took > most {
		t.Fatalf("it took %v, not %v to %v", took, least, most)
	}
}

func TestMemoryHandsOverAndRevokesWithoutTime(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		began, lock := time.Now(), acquire(t, locks, t.Context())
		waiter := acquireAndRelease(t.Context(), redislock.New(server), t.Name())
		synctest.Wait()
		check(t, server.Revoke(t.Name()))
		wantError(t, context.Cause(lock.Context()), redislock.ErrLost)
		check(t, <-waiter)
		wantError(t, lock.Release(t.Context()), redislock.ErrLost)
		wantTime(t, began, 0, 0)
	})
}

func TestRunSaysWhyTheLockWasLost(t *testing.T) {
	inMemory(t, func(t *testing.T, _ *redislocktest.MemoryServer, locks *redislock.Locks) {
		var held *redislock.Lock
		overrun := func(outcome func(context.Context) error) error {
			return locks.Run(t.Context(), "k", func(ctx context.Context, lock *redislock.Lock) error {
				check(t, lock.LossCause())
				held = lock
				<-ctx.Done()
				return outcome(ctx)
			}, redislock.HoldAtMost(time.Minute))
		}
		joined := overrun(context.Context.Err)
		for _, err := range []error{joined, held.LossCause()} {
			if wantError(t, err, redislock.ErrLost); !strings.Contains(err.Error(), "maximum hold") {
				t.Error("no cause in:", err)
			}
		}
		if err := overrun(context.Cause); err != redislock.ErrLost {
			t.Error("a loss alone is not ErrLost itself:", err)
		}
	})
}

func TestMemoryLeasesFollowTheFakeClock(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		ctx, began := t.Context(), time.Now()
		acquire(t, locks, ctx, redislock.Fixed(), redislock.TTL(time.Hour+time.Second))
		next := acquire(t, locks, ctx)
		wantTime(t, began, time.Hour+time.Second, time.Hour+time.Second)
		time.Sleep(time.Hour)
		if !next.Held() {
			t.Error("the lease was not renewed")
		}
		wantHeld(t, server, t.Name())
	})
}

func TestMemoryOutageLeavesNoGoroutine(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		ctx, began := t.Context(), time.Now()
		lock := acquire(t, locks, ctx)
		waiter := acquireAndRelease(ctx, locks, t.Name(), redislock.Wait(28*time.Second))
		synctest.Wait()
		server.SetReachable(false)
		wantError(t, <-waiter, syscall.ECONNREFUSED)
		<-lock.Context().Done()
		wantTime(t, began, 30*time.Second, 30*time.Second)
		wantError(t, lock.Release(ctx), redislock.ErrLost)
		_, _, err := locks.TryAcquire(ctx, "other")
		wantError(t, err, syscall.ECONNREFUSED)
		wantHeld(t, server)
	})
}

func TestMemoryGrantsNothingForARefusedRequest(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		server.SetReachable(false)
		wantError(t, <-acquireAndRelease(t.Context(), locks, "k", redislock.Wait(0)), syscall.ECONNREFUSED)
		server.SetReachable(true)
		time.Sleep(time.Minute)
		if token := acquire(t, locks, t.Context()).Token(); token != 1 {
			t.Error("there were grants before", token)
		}
	})
}

func TestRevokeCancelsDerivedContextsBeforeItReturns(t *testing.T) {
	for _, keys := range [][]string{{"b"}, {"a", "b"}, {"b", "c"}} {
		for range 50 {
			server := redislocktest.NewMemoryServer()
			locks := redislock.New(server)
			several, err := locks.AcquireAll(t.Context(), keys, redislock.Owner("job"))
			check(t, err)
			inner := acquire(t, locks, several.Context())
			again, err := inner.Reenter()
			check(t, err)
			direct, cancelDirect := context.WithTimeout(several.Context(), time.Hour)
			nested, cancelNested := context.WithCancel(again.Context())
			check(t, server.Revoke("b"))
			if direct.Err() == nil || nested.Err() == nil {
				t.Fatal("the work goes on")
			}
			cancelDirect()
			cancelNested()
			wantError(t, context.Cause(direct), redislock.ErrLost)
			check(t, errors.Join(again.Release(t.Context()), inner.Release(t.Context())))
			wantError(t, several.Release(t.Context()), redislock.ErrLost)
		}
	}
}

func TestMemoryNamesItselfForWhatItLacks(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		ctx, pipeline := t.Context(), server.TxPipeline()
		pipeline.Incr(ctx, "n")
		_, pipelined := pipeline.Exec(ctx)
		_, subscribed := server.Subscribe(ctx, "news").Receive(ctx)
		guarded := acquire(t, locks, ctx).Guard(ctx, "INCR", []string{"n"}).Err()
		for _, err := range []error{server.Get(ctx, "n").Err(), pipelined, subscribed, guarded} {
			if !strings.Contains(fmt.Sprint(err), "MemoryServer only keeps locks") {
				t.Error(err)
			}
		}
	})
}

func TestMemoryRunsHooks(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		server.AddHook(prefixHook{})
		lock := acquire(t, locks, context.WithValue(t.Context(), tenant{}, "shop:"))
		check(t, server.Revoke("shop:"+t.Name()))
		wantError(t, context.Cause(lock.Context()), redislock.ErrLost)
	})
}

// Nothing but the locks synchronizes the writes to balances, so the race detector reports any two holders that overlap.
func TestMemoryProtectsTransfersFromRaces(t *testing.T) {
	server := redislocktest.NewMemoryServer()
	balances := [4]int{}
	var workers sync.WaitGroup
	for worker := range 8 {
		workers.Go(func() {
			for round := range 50 {
				from, to := (worker+round)%4, (worker*round)%4
				keys := []string{fmt.Sprint(from), fmt.Sprint(to)}
				if err := redislock.New(server).RunAll(t.Context(), keys, func(context.Context, *redislock.MultiLock) error {
					balances[from]--
					balances[to]++
					return nil
				}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	workers.Wait()
	if balances[0]+balances[1]+balances[2]+balances[3] != 0 {
		t.Error(balances)
	}
	wantHeld(t, server)
}

// A process's first host name lookup ties Go's resolver to the current synctest bubble, and a lookup in another bubble
// then crashes. The test runs in a new process, because an earlier lookup by another test would hide that.
func TestMemoryServersWorkInTheFirstBubblesOfAProcess(t *testing.T) {
	const name = "TestSeveralKeysShareOneWait"
	output, err := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.count=2", "-test.run=^"+name+"$").CombinedOutput()
	if err != nil || strings.Count(string(output), "--- PASS: "+name) != 2 {
		t.Fatalf("%v\n%s", err, output)
	}
}

func TestNothingMovesAMaximumHold(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		ctx, began, limit := t.Context(), time.Now(), redislock.HoldAtMost(100*time.Second)
		check(t, limitedHold(ctx, locks))
		lock := acquire(t, locks, ctx, limit)
		time.Sleep(99 * time.Second)
		_, err := lock.Export(ctx)
		wantError(t, err, errors.ErrUnsupported)
		inner, err := lock.Reenter()
		check(t, err)
		check(t, inner.Extend(ctx, time.Hour))
		<-inner.Context().Done()
		wantError(t, context.Cause(inner.Context()), redislock.ErrLost)
		wantTime(t, began, 100*time.Second, 100*time.Second)
		wantHeld(t, server)

		for _, wrong := range [][]redislock.Option{
			{limit, redislock.Fixed()},
			{redislock.HoldAtMost(0)},
			{redislock.HoldAtMost(time.Second), redislock.HoldAtLeast(2 * time.Second)},
		} {
			if _, err := locks.Acquire(ctx, "k", wrong...); !strings.Contains(fmt.Sprint(err), "HoldAtMost") {
				t.Error(err)
			}
		}
	})
}
