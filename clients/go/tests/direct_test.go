package redislock_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

// A slowLink is a proxy that delays the server's replies, and counts the connections that the client closes.
type slowLink struct {
	delay, closed atomic.Int64
	onReply       atomic.Value // A context.CancelFunc, which is called before a reply is delayed.
	client        *redis.Client
	locks         *redislock.Locks
}

func newSlowLink(t *testing.T) *slowLink {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	link := &slowLink{client: redis.NewClient(&redis.Options{Addr: listener.Addr().String()})}
	link.locks = redislock.New(link.client)
	t.Cleanup(func() {
		link.client.Close()
		listener.Close()
	})
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			go link.relay(near)
		}
	}()
	return link
}

func (l *slowLink) relay(near net.Conn) {
	defer near.Close()
	far, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer far.Close()
	go func() {
		reply := make([]byte, 4096)
		for size, err := far.Read(reply); err == nil; size, err = far.Read(reply) {
			if cancel, ok := l.onReply.Load().(context.CancelFunc); ok {
				cancel()
			}
			time.Sleep(time.Duration(l.delay.Load()))
			near.Write(reply[:size])
		}
	}()
	// Do not count connections that sent nothing. When the pool is empty, the package opens one just to test the
	// server.
	if sent, _ := io.Copy(far, near); sent > 0 {
		l.closed.Add(1)
	}
}

// untilDirect repeats a test until the delayed request was sent on the caller's goroutine. On a busy machine, slow
// replies can make the package use its queue instead.
func untilDirect(t *testing.T, run func(link *slowLink, lock *redislock.Lock)) {
	t.Parallel()
	until(t, "a direct request times out", func() bool {
		link := newSlowLink(t)
		check(t, <-acquireAndRelease(t.Context(), link.locks, t.Name()))
		lock := acquire(t, link.locks, t.Context())
		before := link.closed.Load()
		link.delay.Store(int64(150 * time.Millisecond))
		run(link, lock)
		closed := link.closed.Load() - before
		if closed > 1 {
			t.Error("closed connections:", closed)
		}
		return closed > 0
	})
}

func TestASlowSpellCostsOneConnectionAndNoLock(t *testing.T) {
	untilDirect(t, func(link *slowLink, lock *redislock.Lock) {
		check(t, <-acquireAndRelease(t.Context(), link.locks, t.Name()+":other", redislock.Wait(0), redislock.FailoverTimeout(time.Minute)))
		check(t, lock.Release(t.Context()))
	})
}

func TestARepeatedReleaseIsNoLoss(t *testing.T) {
	client := newClient(t)
	untilDirect(t, func(_ *slowLink, lock *redislock.Lock) {
		next := make(chan *redislock.Lock)
		go func() {
			lock, _ := redislock.New(client).Acquire(t.Context(), t.Name())
			next <- lock
		}()
		until(t, "somebody waits", func() bool { return waiters(client, t.Name()) == 1 })
		check(t, lock.Release(t.Context()))
		check(t, (<-next).Release(t.Context()))
	})
}

func TestACancelledDirectRequestIsWithdrawn(t *testing.T) {
	client := newClient(t)
	untilDirect(t, func(link *slowLink, lock *redislock.Lock) {
		// Cancel from the proxy rather than by a deadline. After a pause of the process, the reply could arrive before
		// a deadline's timer fires.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		link.onReply.Store(cancel)
		_, err := link.locks.Acquire(ctx, t.Name()+":other")
		wantError(t, err, context.Canceled)
		check(t, lock.Release(t.Context()))
		until(t, "the grant is released", func() bool { return client.Exists(t.Context(), t.Name()+":other").Val() == 0 })
	})
}

func TestAHookThatComesLateSeesEveryRequest(t *testing.T) {
	ctx, client := context.WithValue(t.Context(), tenant{}, "shop:"), newClient(t)
	locks := redislock.New(client)
	for range 10 {
		check(t, <-acquireAndRelease(ctx, locks, t.Name()))
	}
	client.AddHook(prefixHook{})
	lock := acquire(t, locks, ctx)
	if newClient(t).Exists(ctx, "shop:"+t.Name()).Val() != 1 {
		t.Error("the hook was bypassed")
	}
	check(t, lock.Release(ctx))
}

func TestNoConnectionIsClosedWhileSomebodyWaits(t *testing.T) {
	t.Parallel()
	link := newSlowLink(t)
	lock := acquire(t, redislock.New(newClient(t)), t.Context())
	waiter := acquireAndRelease(t.Context(), link.locks, t.Name())
	until(t, "somebody waits", func() bool { return waiters(link.client, t.Name()) == 1 })
	check(t, <-acquireAndRelease(t.Context(), link.locks, t.Name()+":other"))
	before := link.closed.Load()
	link.delay.Store(int64(150 * time.Millisecond))
	check(t, <-acquireAndRelease(t.Context(), link.locks, t.Name()+":other"))
	if link.closed.Load() != before {
		t.Error("a connection was closed")
	}
	link.delay.Store(0)
	check(t, lock.Release(t.Context()))
	check(t, <-waiter)
}

func TestASlowSpellAmongManyCallersMixesUpNoReply(t *testing.T) {
	t.Parallel()
	link, client := newSlowLink(t), newClient(t)
	taken := acquire(t, redislock.New(client), t.Context())
	patient := redislock.FailoverTimeout(time.Minute)
	var rounds atomic.Int64
	var callers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer callers.Wait()
	defer stop()
	for n := range 16 {
		callers.Go(func() {
			for ; ctx.Err() == nil; rounds.Add(1) {
				if _, ok, err := link.locks.TryAcquire(t.Context(), t.Name(), patient); ok || err != nil {
					t.Error("a taken lock:", ok, err)
				}
				if err := <-acquireAndRelease(t.Context(), link.locks, fmt.Sprint(t.Name(), n), redislock.Wait(0), patient); err != nil {
					t.Error("a free lock:", err)
				}
			}
		})
	}
	for _, delay := range []time.Duration{0, 150 * time.Millisecond, 0} {
		link.delay.Store(int64(delay))
		goal := rounds.Load() + 32
		until(t, "the callers go on", func() bool { return rounds.Load() >= goal })
	}
	stop()
	callers.Wait()
	check(t, taken.Release(t.Context()))
	if left := client.Keys(t.Context(), t.Name()+"*").Val(); len(left) > 0 {
		t.Error("still locked:", left)
	}
}
