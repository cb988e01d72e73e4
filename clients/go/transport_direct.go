package redislock

import (
	"context"
	"time"
)

// Beyond this round trip, the switch to another goroutine and back costs too little to matter.
const promptReply = 5 * time.Millisecond

// sendDirect tries a request on the caller's goroutine, which is twice as fast on a near server. Unless it is answered,
// the caller sends it in the usual way, so the server must know a copy of it. result.sent tells whether it was tried.
func (s *session) sendDirect(ctx context.Context, c command) (_ result, isAnswered bool) {
	// A timeout closes the connection, and with that the server would cut short the places of this process's waiters.
	if s.isQuorum() || s.transport.direct == nil || s.subscriber.hasWaiters() {
		return result{}, false
	}
	t := s.transport
	to := t.borrowForDirect(c.key())
	if to == nil {
		return result{}, false
	}
	sent := time.Now()
	r, isAnswered := t.direct.executeDirect(ctx, c)
	r.sent = sent

	t.mu.Lock()
	defer t.mu.Unlock()
	if isAnswered {
		t.observe(to, r.err)
	}
	if to.isPrompt = isAnswered && time.Since(sent) < promptReply; !to.isPrompt {
		t.lastSlowDirect = time.Now()
	}
	t.giveBack(to, true)
	return r, isAnswered
}

// borrowForDirect returns nil unless the server is idle and its last reply was prompt. So a slow spell costs one
// connection at most, and requests that come together still share pipelines.
func (t *transport) borrowForDirect(key string) *server {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.serverOf(key)
	if !s.isPrompt || s.borrowed > 0 || !t.direct.allowsDirect() {
		return nil
	}
	s.borrowed++
	s.mixed++
	return s
}

// cancellationGraceLeft allows for a direct request that may have kept the caller from noticing its cancellation.
func (r route) cancellationGraceLeft() time.Duration {
	if r.isQuorum() {
		return cancellationGrace
	}
	r.transport.mu.Lock()
	defer r.transport.mu.Unlock()
	return cancellationGrace - max(directTimeout-time.Since(r.transport.lastSlowDirect), 0)
}
