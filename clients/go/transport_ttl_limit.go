package redislock

import (
	"sync"
	"time"
)

// A ttlLimit is the longest lease that the server allows, as its refusals tell. It is remembered so that a free lock
// takes one request, and forgotten in case the limit was raised.
type ttlLimit struct {
	mu      sync.Mutex
	limit   time.Duration
	expires time.Time
}

// firstTTL returns the ttl for a first request.
func (l *ttlLimit) firstTTL(h holder) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.followsLimit && time.Now().Before(l.expires) {
		return min(max(l.limit, h.minHold), h.ttl)
	}
	return h.ttl
}

// follow shortens a ttl that follows the limit, if err refused it as too long. It reports whether to ask again.
func (l *ttlLimit) follow(err error, h *holder) bool {
	limit := allowedTTL(err, *h)
	if !h.followsLimit || limit == 0 || limit < h.minHold || limit >= h.ttl {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h.ttl, l.limit, l.expires = limit, limit, time.Now().Add(ttlLimitMemory)
	return true
}
