//go:build go1.25

package redislock

import (
	"context"
	"encoding"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// An oldModule is 5 ms away, and refuses renewals above its limit without naming that.
type oldModule struct {
	scriptedServer
	limit    time.Duration
	refusals atomic.Int64
}

func (m *oldModule) execute(_ context.Context, commands []command) []result {
	time.Sleep(5 * time.Millisecond)
	if c := commands[0]; c[0] == "LOCK.RENEW" && milliseconds(c[3].(int64)) > m.limit {
		m.refusals.Add(1)
		return []result{{err: errorReply("ERR ttl is longer than lock.max-ttl allows")}}
	}
	return []result{{value: int64(1)}}
}

func TestRenewalsPauseWhileTheMinimumHoldExceedsAnUnnamedLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		module := &oldModule{limit: 5 * time.Second}
		locks := &Locks{session: newSession(module), calls: map[*call]struct{}{}}
		lock, err := locks.Acquire(context.Background(), "k", HoldAtLeast(25*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		// The hold is too long for 11 s at most, and the pauses grow to 0.5 s at least.
		if refusals := module.refusals.Load(); refusals < 2 || refusals > 30 {
			t.Error("refused renewals:", refusals)
		}
		if err := lock.Release(context.Background()); err != nil {
			t.Error("the lock did not outlast its hold:", err)
		}
	})
}

// A resendingClient writes the first renewal so many times, as go-redis does when it retries. Later renewals fail.
type resendingClient struct {
	scriptedServer
	writes   int
	renewals atomic.Int64
}

func (c *resendingClient) execute(_ context.Context, commands []command) []result {
	if renewal := commands[0]; renewal[0] == "LOCK.RENEW" {
		switch c.renewals.Add(1) {
		case 1:
			for range c.writes {
				if _, err := renewal[5].(encoding.BinaryMarshaler).MarshalBinary(); err != nil {
					return []result{{err: err}}
				}
			}
		case 2: // The longer extension.
		default:
			return []result{{err: errorReply("ERR refused")}}
		}
	}
	return []result{{value: int64(1)}}
}

// The copy that got no reply may still arrive, and replace a longer lease.
func TestAResentRenewalCapsLaterLeases(t *testing.T) {
	checkResentRenewal(t, func(ctx context.Context, locks *Locks, ttl time.Duration) (*Lock, error) {
		lock, err := locks.Acquire(ctx, "k")
		if err != nil {
			return nil, err
		}
		return lock, lock.Extend(ctx, ttl)
	})
}

func TestAResentResumeCapsLaterLeases(t *testing.T) {
	checkResentRenewal(t, func(ctx context.Context, locks *Locks, ttl time.Duration) (*Lock, error) {
		return locks.Resume(ctx, formatHandle(term{holder: holder{key: "k", owner: "o", ttl: ttl}, token: 1}, false))
	})
}

// checkResentRenewal extends a lock that renewOnce has renewed for a shorter ttl, and checks when the lease ends.
func checkResentRenewal(t *testing.T, renewOnce func(context.Context, *Locks, time.Duration) (*Lock, error)) {
	const short, long = 6 * time.Second, time.Minute
	for writes, want := range map[int]time.Duration{1: long, 2: short} {
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks := &Locks{session: newSession(&resendingClient{writes: writes}), calls: map[*call]struct{}{}}
				lock, err := renewOnce(t.Context(), locks, short)
				if err != nil {
					t.Fatal(err)
				}
				if err := lock.Extend(t.Context(), long); err != nil {
					t.Fatal(err)
				}
				extended := time.Now()
				<-lock.Context().Done()
				if held := time.Since(extended); held != want {
					t.Errorf("held for %v, want %v", held, want)
				}
			})
		})
	}
}
