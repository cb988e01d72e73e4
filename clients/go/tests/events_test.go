package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
	"redislock/redislocktest"
)

// lines collects events or log messages from several goroutines.
type lines struct {
	mu   sync.Mutex
	list []string
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, string(line))
	return len(line), nil
}

// take returns the lines that were added since the last call.
func (l *lines) take() (taken []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken, l.list = l.list, nil
	return taken
}

func (l *lines) want(t *testing.T, want ...string) {
	t.Helper()
	if got := l.take(); !slices.Equal(got, want) {
		t.Fatalf("want %q, got %q", want, got)
	}
}

func (l *lines) wantCount(t *testing.T, text string, want int) {
	t.Helper()
	if got := strings.Count(strings.Join(l.take(), "\n"), text); got != want {
		t.Fatalf("want %q %d times, got it %d times", text, want, got)
	}
}

func captureLog(t *testing.T) *lines {
	logged, before := &lines{}, log.Writer()
	log.SetOutput(logged)
	t.Cleanup(func() { log.SetOutput(before) })
	return logged
}

type callName struct{}

// named returns a context whose name shows in the recorded events.
func named(t *testing.T, name string) context.Context {
	return context.WithValue(t.Context(), callName{}, name)
}

func recordEvents(locks *redislock.Locks) *lines {
	events := &lines{}
	locks.AddListener(func(ctx context.Context, e redislock.Event) {
		fmt.Fprintf(events, "%s %s in %v", e.Key, e.Outcome, ctx.Value(callName{}))
	})
	return events
}

// After its first prompt reply, a plain client sends requests on the caller's goroutine. The loop makes the test cover
// that path too.
func TestACallDeliversItsEventsWithItsContext(t *testing.T) {
	locks := redislock.New(newServer(t))
	events := recordEvents(locks)
	for range 20 {
		lock, err := locks.Acquire(named(t, "acquire"), "k")
		check(t, err)
		events.want(t, "k granted in acquire")
		handle, err := lock.Export(named(t, "export"))
		check(t, err)
		events.want(t, "k exported in export")
		lock, err = locks.Resume(named(t, "resume"), handle)
		check(t, err)
		events.want(t, "k granted in resume")

		_, _, err = locks.TryAcquireAll(named(t, "try"), []string{"a", "k"})
		check(t, err)
		events.want(t, "a granted in try", "k busy in try", "a released in try")
		check(t, lock.Release(named(t, "release")))
		events.want(t, "k released in release")

		both, err := locks.AcquireAll(named(t, "acquire"), []string{"a", "k"})
		check(t, err)
		check(t, both.Release(named(t, "release")))
		events.want(t, "a granted in acquire", "k granted in acquire", "a released in release", "k released in release")
	}
}

func TestALossIsReportedOnceAndAfterItsGrant(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		remove := locks.AddListener(func(_ context.Context, e redislock.Event) {
			if e.Outcome == redislock.OutcomeGranted {
				check(t, server.Revoke(e.Key))
				synctest.Wait()
			}
		})
		events := recordEvents(locks)
		_, err := locks.Acquire(named(t, "acquire"), "early")
		check(t, err)
		events.want(t, "early granted in acquire", "early lost in acquire")
		remove()

		lock, err := locks.Acquire(named(t, "acquire"), "k")
		check(t, err)
		check(t, server.Revoke("k"))
		synctest.Wait()
		wantError(t, lock.Release(named(t, "release")), redislock.ErrLost)
		events.want(t, "k granted in acquire", "k lost in acquire")
	})
}

func TestFailedCallsAreReportedOnce(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		events := recordEvents(locks)
		lock, err := locks.Acquire(named(t, "acquire"), "k", redislock.FailoverTimeout(time.Second))
		check(t, err)
		server.SetReachable(false)
		if lock.Release(named(t, "release")) == nil {
			t.Fatal("the release succeeded")
		}
		events.want(t, "k granted in acquire", "k abandoned in release")
		server.SetReachable(true)
		time.Sleep(time.Minute)
		events.want(t)

		check(t, server.Occupy("k"))
		ctx, cancel := context.WithTimeout(named(t, "deadline"), time.Second)
		defer cancel()
		_, err = locks.Acquire(ctx, "k")
		wantError(t, err, context.DeadlineExceeded)
		events.want(t, "k cancelled in deadline")

		time.AfterFunc(time.Second, func() { locks.Close() })
		for _, name := range []string{"closing", "closed"} {
			_, err = locks.AcquireAll(named(t, name), []string{"k", "l"})
			wantError(t, err, redislock.ErrClosed)
			events.want(t, "k error in "+name)
		}
	})
}

func TestALockIsRenewedWhileItsListenerBlocks(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		locks.AddListener(func(_ context.Context, e redislock.Event) {
			if e.Kind == redislock.EventHold {
				wantHeld(t, server)
			}
			time.Sleep(time.Hour)
		})
		check(t, locks.RunAll(t.Context(), []string{"a", "b"}, func(context.Context, *redislock.MultiLock) error { return nil }))
	})
}

func TestGoexitInAListenerStrandsNoLockAndNoEvent(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		locks.AddListener(func(_ context.Context, e redislock.Event) {
			if e.Key == "k" || e.Kind == redislock.EventHold {
				runtime.Goexit()
			}
		})
		events := recordEvents(locks)
		go locks.Acquire(named(t, "one"), "k")
		synctest.Wait()
		wantHeld(t, server)
		events.want(t, "k granted in one", "k released in one")

		go locks.AcquireAll(t.Context(), []string{"a", "b", "k", "z"})
		synctest.Wait()
		wantHeld(t, server)
		events.wantCount(t, "released", 3)
	})
}

func TestAListenerDoesNotHideThePanicOfTheWork(t *testing.T) {
	logged := captureLog(t)
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		locks.AddListener(func(context.Context, redislock.Event) { panic(errors.New("bad listener")) })
		events := recordEvents(locks)
		defer func() {
			if failure := recover(); failure != "bad work" {
				t.Error("recovered", failure)
			}
			wantHeld(t, server)
			events.want(t, "k granted in run", "k released in run")
			logged.wantCount(t, `a lock listener failed: "bad listener"`, 2)
		}()
		locks.Run(named(t, "run"), "k", func(context.Context, *redislock.Lock) error { panic("bad work") })
	})
}

func TestPendingEventsAreBounded(t *testing.T) {
	logged := captureLog(t)
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		unblock := make(chan struct{})
		locks.AddListener(func(_ context.Context, e redislock.Event) {
			if e.Outcome == redislock.OutcomeLost {
				<-unblock
			}
		})
		events := recordEvents(locks)
		lose := func(count int) {
			for range count {
				lock := acquire(t, locks, t.Context())
				check(t, server.Revoke(t.Name()))
				wantError(t, context.Cause(lock.Context()), redislock.ErrLost)
			}
			synctest.Wait()
		}
		lose(20_000)
		logged.wantCount(t, "lock events were dropped: ", 0)
		time.Sleep(5 * time.Second)
		lose(50)
		logged.wantCount(t, "lock events were dropped: ", 1)
		close(unblock)
		synctest.Wait()
		events.wantCount(t, " lost ", 20_000)
		lose(1)
		events.wantCount(t, " lost ", 1)
	})
}

func TestABlockedListenerKeeps1024EventsAndCostsOneWait(t *testing.T) {
	logged := captureLog(t)
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		unblock := make(chan struct{})
		locks.AddListener(func(_ context.Context, e redislock.Event) {
			if e.Outcome == redislock.OutcomeLost {
				<-unblock
			}
		})
		events := recordEvents(locks)
		for range 1100 {
			_, err := locks.Acquire(t.Context(), "k", redislock.TTL(time.Second), redislock.Fixed())
			check(t, err)
			time.Sleep(2 * time.Second)
		}
		began := time.Now()
		check(t, locks.Close())
		check(t, locks.Close())
		if waited := time.Since(began); waited != time.Second {
			t.Error("waited for", waited)
		}
		logged.wantCount(t, "lock events may be dropped: 1024 ", 2)
		close(unblock)
		synctest.Wait()
		events.wantCount(t, " lost ", 1024)
	})
}

func TestAListenerThatClosesDoesNotWaitAndWarnsOnlyOfLaterEvents(t *testing.T) {
	logged := captureLog(t)
	for behind := range 2 {
		inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
			allAreLost, waited := make(chan struct{}), make(chan time.Duration, 2)
			locks.AddListener(func(_ context.Context, e redislock.Event) {
				if e.Outcome == redislock.OutcomeLost {
					<-allAreLost
					began := time.Now()
					check(t, locks.Close())
					waited <- time.Since(began)
				}
			})
			for range 1 + behind {
				_, err := locks.Acquire(t.Context(), "k", redislock.TTL(time.Second), redislock.Fixed())
				check(t, err)
				time.Sleep(2 * time.Second)
			}
			close(allAreLost)
			for range 1 + behind {
				if duration := <-waited; duration != 0 {
					t.Error("waited for", duration)
				}
			}
			logged.wantCount(t, "lock events may be dropped: ", behind)
		})
	}
}

func TestCloseFindsTheEventOfALossThatTheWorkHasJustSeen(t *testing.T) {
	captureLog(t)
	for range 200 {
		inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
			events := recordEvents(locks)
			lock := acquire(t, locks, t.Context())
			done := lock.Context().Done()
			go server.Revoke(t.Name())
			<-done
			check(t, locks.Close())
			events.wantCount(t, " lost ", 1)
		})
	}
}

func TestAListenerMayUseTheServerDuringRevoke(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		locks.AddListener(func(context.Context, redislock.Event) { server.HeldKeys() })
		events := recordEvents(locks)
		acquire(t, locks, t.Context())
		check(t, server.Revoke(t.Name()))
		events.wantCount(t, " lost ", 1)
	})
}

func TestLocksThatTheirListenerRefersToAreCollected(t *testing.T) {
	var isCollected atomic.Bool
	func() {
		locks, captured := redislock.New(redislocktest.NewMemoryServer()), &redis.Options{}
		locks.AddListener(func(ctx context.Context, _ redislock.Event) { locks.Inspect(ctx, captured.Addr) })
		runtime.SetFinalizer(captured, func(*redis.Options) { isCollected.Store(true) })
	}()
	until(t, "the listener is collected", func() bool {
		runtime.GC()
		return isCollected.Load()
	})
}
