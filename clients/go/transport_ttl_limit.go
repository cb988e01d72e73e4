package redislock

import (
	"sync"
	"time"
)

// A ttlLimit caches the server's maximum TTL, as learned from its error replies. With the cached value, acquiring a
// free lock takes one request instead of two. The value expires, in case an operator has raised the maximum.
type ttlLimit struct {
	mu      sync.Mutex
	limit   time.Duration
	expires time.Time
}

// firstTTL returns the TTL for an acquisition's first request: h.ttl, lowered to the cached maximum if h allows that.
func (l *ttlLimit) firstTTL(h holder) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.followsLimit && time.Now().Before(l.expires) {
		return min(max(l.limit, h.minHold), h.ttl)
	}
	return h.ttl
}

// follow lowers h.ttl to the server's maximum and caches that maximum, if err rejected the TTL as too long and h allows
// a shorter one. It reports whether the request should be sent again.
func (l *ttlLimit) follow(err error, h *holder) bool {
	limit := allowedTTL(err)
	if !h.followsLimit || limit == 0 || limit < h.minHold || limit >= h.ttl {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h.ttl, l.limit, l.expires = limit, limit, time.Now().Add(ttlLimitMemory)
	return true
}
