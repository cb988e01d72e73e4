package redislock

import (
	"context"
	"testing"
	"time"
)

// The outer lock's lease expires without its timer firing, as after a pause of the process. Every way of checking the
// lock must still notice the loss.
func TestEveryCheckReadsTheClock(t *testing.T) {
	for name, isLost := range map[string]func(outer, inner *Lock) bool{
		"Held":        func(l, _ *Lock) bool { return !l.Held() },
		"Err":         func(l, _ *Lock) bool { return l.Context().Err() != nil },
		"Cause":       func(l, _ *Lock) bool { return context.Cause(l.Context()) == ErrLost },
		"inner Err":   func(_, l *Lock) bool { return l.Context().Err() != nil },
		"inner Cause": func(_, l *Lock) bool { return context.Cause(l.Context()) == ErrLost },
		"Done": func(l, _ *Lock) bool {
			select {
			case <-l.Context().Done():
				return true
			default:
				return false
			}
		},
	} {
		locks := &Locks{session: &session{scheduler: &scheduler{}}}
		g := *confirmedTerm(holder{key: "k", owner: "alice", ttl: time.Hour}, 1, time.Now(), time.Hour)
		outer := newLock(context.Background(), locks, g)
		inner := newLock(outer.Context(), locks, g)
		if isLost(outer, inner) {
			t.Errorf("%s: lost too early", name)
		}
		outer.lease.term.end = time.Now()
		if !isLost(outer, inner) {
			t.Errorf("%s: held after the lease", name)
		}
	}
}
