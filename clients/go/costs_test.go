package redislock

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
)

// A freeServer is a fake adapter that grants every lock at once.
type freeServer struct {
	scriptedServer
	onRequest func()
}

func (s *freeServer) execute(_ context.Context, commands []command) []result {
	if s.onRequest != nil {
		s.onRequest()
	}
	return slices.Repeat([]result{{value: int64(1)}}, len(commands))
}

// locks returns Locks that send requests on the caller's goroutine.
func (s *freeServer) locks() *Locks {
	session := newSession(s)
	session.transport.direct = &directAdapter{&clientAdapter{hasOwnHooks: func() bool { return false }}, s.execute}
	session.transport.serverOf("").isPrompt = true
	return &Locks{session: session, calls: map[*call]struct{}{}}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func lockBriefly(t *testing.T, locks *Locks, options ...Option) {
	lock, err := locks.Acquire(context.Background(), "k", options...)
	must(t, err)
	must(t, lock.Release(context.Background()))
}

func TestBriefLocksShareOneStartOfTheTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := new(freeServer).locks()
		scheduler, starts := locks.session.scheduler, map[time.Time]bool{}
		for range 100 {
			lockBriefly(t, locks)
			starts[scheduler.firesAt] = true
			time.Sleep(time.Millisecond)
		}
		if isRunning := scheduler.timer.Stop(); len(starts) != 1 || !isRunning {
			t.Errorf("started %d times, still running: %v", len(starts), isRunning)
		}
	})
}

func TestTheTimerOfACancelledJobMovesNoOtherJob(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var s scheduler
			began, ran := time.Now(), make(chan time.Time)
			cancelled := &job{}
			s.schedule(cancelled, began.Add(time.Minute), 0)
			s.cancel(cancelled)
			s.schedule(&job{run: func() { ran <- time.Now() }}, began.Add(delay), 0)
			if took := (<-ran).Sub(began); took != delay {
				t.Errorf("a job for %v ran after %v", delay, took)
			}
		})
	}
}

func TestAFreeLockAllocatesLittle(t *testing.T) {
	const most = 42 // Two of them only under the race detector.
	synctest.Test(t, func(t *testing.T) {
		locks := new(freeServer).locks()
		if count := testing.AllocsPerRun(100, func() { lockBriefly(t, locks) }); count > most {
			t.Errorf("%v allocations, want at most %d", count, most)
		}
	})
}

func TestALeaseEndsTheWorkOfItsHoldsAndForgetsReleasedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer, err := new(freeServer).locks().Acquire(t.Context(), "k")
		must(t, err)
		kept, err := outer.Reenter()
		must(t, err)
		released, err := outer.Reenter()
		must(t, err)
		must(t, released.Release(t.Context()))
		if count := outer.lease.works.Len(); count != 2 {
			t.Errorf("it keeps %d contexts", count)
		}
		outer.lease.deny()
		late := newHold(outer.locks, outer.lease) // As in a Reenter that the loss has overtaken.
		for i, lock := range []*Lock{outer, kept, late} {
			if cause := context.Cause(lock.Context()); cause != ErrLost {
				t.Errorf("hold %d: %v", i, cause)
			}
		}
		if cause := context.Cause(released.Context()); cause != errReleased {
			t.Error(cause)
		}
	})
}

// movesTheStack uses about as much stack as a command in go-redis, and reports whether the runtime had to move it.
func movesTheStack() bool {
	var local byte
	before := uintptr(unsafe.Pointer(&local))
	useStack(6)
	return uintptr(unsafe.Pointer(&local)) != before
}

//go:noinline
func useStack(kibibytes int) byte {
	var frame [1 << 10]byte
	if kibibytes > 1 {
		frame[kibibytes] = useStack(kibibytes - 1)
	}
	return frame[kibibytes/2]
}

func TestANewGoroutineGrowsItsStackBeforeItSends(t *testing.T) {
	for name, send := range map[string]func(*testing.T, *Locks){
		"queued": func(t *testing.T, locks *Locks) {
			locks.session.transport.direct = nil
			lockBriefly(t, locks)
		},
		"guard": func(t *testing.T, locks *Locks) {
			lock := newLock(t.Context(), locks, *confirmedTerm(holder{key: "k", ttl: time.Hour}, 1, time.Now(), time.Hour))
			must(t, lock.Guard(t.Context(), "INCR", []string{"n"}).Err())
		},
		"several keys": func(t *testing.T, locks *Locks) {
			lock, err := locks.AcquireAll(t.Context(), []string{"a", "b"})
			must(t, err)
			must(t, lock.Release(t.Context()))
		},
	} {
		test := func(t *testing.T) {
			var mu sync.Mutex
			var requests, moves int
			locks := (&freeServer{onRequest: func() {
				hasMoved := movesTheStack()
				mu.Lock()
				defer mu.Unlock()
				if requests++; hasMoved {
					moves++
				}
			}}).locks()
			for range 100 {
				send(t, locks)
			}
			// The garbage collector may shrink a stack now and then.
			if moves > requests/10 {
				t.Errorf("the stack moved in %d of %d requests", moves, requests)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}
