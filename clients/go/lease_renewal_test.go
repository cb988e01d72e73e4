//go:build go1.25

package redislock

import (
	"context"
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
