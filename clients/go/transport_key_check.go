package redislock

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	keyCheckDelay  = 2 * time.Second
	keyCheckPeriod = time.Minute
	maxCheckedKeys = 100 // In each period.
)

// A keyChecker warns when a lock has the name of the application's data. The server takes that key for another
// library's lock, so the wait would look like a hang.
type keyChecker struct {
	transport  *transport
	turn       semaphore
	isDisabled atomic.Bool // The server does not permit LOCK.INFO.

	mu        sync.Mutex
	hasWarned map[string]bool // The keys checked in this period, and all keys with a warning.
	periodEnd time.Time
}

func newKeyChecker(t *transport) *keyChecker {
	return &keyChecker{transport: t, turn: make(semaphore, 1), hasWarned: map[string]bool{}}
}

// check sends one LOCK.INFO at most. It is only a diagnosis, so it ignores failures.
func (c *keyChecker) check(ctx context.Context, key string) {
	if ctx.Err() != nil || !c.admit(key) || !c.turn.take(ctx) {
		return
	}
	defer c.turn.give()
	if c.isDisabled.Load() {
		return
	}
	switch r := c.transport.send(ctx, acquiring, command{"LOCK.INFO", key}); {
	case errorCode(r.err) == "NOPERM", isUnknownCommand(r.err):
		c.isDisabled.Store(true)
	case isPersistentForeignKey(r):
		c.warn(ctx, key)
	}
}

// admit reports whether the bounds allow a check of the key, and counts that check.
func (c *keyChecker) admit(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); !now.Before(c.periodEnd) {
		maps.DeleteFunc(c.hasWarned, func(_ string, hasWarned bool) bool { return !hasWarned })
		c.periodEnd = now.Add(keyCheckPeriod)
	}
	if _, isKnown := c.hasWarned[key]; isKnown || len(c.hasWarned) >= maxCheckedKeys {
		return false
	}
	c.hasWarned[key] = false
	return true
}

func (c *keyChecker) warn(ctx context.Context, key string) {
	c.mu.Lock()
	isRepeat := c.hasWarned[key] // Checks of two periods can overlap.
	c.hasWarned[key] = true
	c.mu.Unlock()
	if !isRepeat {
		slog.WarnContext(ctx, fmt.Sprintf("redislock: lock %q is blocked by a key that never expires, still waiting: "+
			"the key holds data or another library's lock; if it is data, give the lock a different name", key))
	}
}
