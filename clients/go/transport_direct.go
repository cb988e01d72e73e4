package redislock

import (
	"context"
	"slices"
	"time"
)

// promptReply is the longest round trip at which requests are sent on the caller's goroutine. With slower replies,
// saving two goroutine switches makes no noticeable difference.
const promptReply = 5 * time.Millisecond

// A directBatch is a group of requests that are sent on a caller's goroutine. It has a single request if a connection
// was free, and otherwise the requests that waited for a connection together. The caller that created the batch sends
// it.
type directBatch struct {
	ctx     context.Context // Expires at most directTimeout after the batch was created.
	server  *server
	results []result // One result per command. Nil if the batch was not sent.

	// turn and done are nil if the batch did not have to wait for a connection.
	turn chan bool     // Receives true if another batch hands over its connection, and false if this batch must give up.
	done chan struct{} // Closed when the results are final.

	// transport.mu guards the following fields while callers can still join the batch.
	commands        []command
	lacksConnection bool
}

// sendDirect tries to send a request on a caller's goroutine, which is twice as fast if the server is close. It returns
// within directTimeout. It never returns while the request could still be written, so a later withdrawal cannot be sent
// before the request.
//
// If isAnswered is false, the caller must send the request again through the transport's queue, so the command must be
// safe to repeat. result.sent is zero if sendDirect did not try to send it.
func (s *session) sendDirect(c command) (_ result, isAnswered bool) {
	// Do not send directly while this process has waiters. A timeout would close the connection, and the server would
	// then expire the queue entries that were made over that connection early.
	if s.isQuorum() || s.transport.direct == nil || s.subscriber.hasWaiters() {
		return result{}, false
	}
	b, place := s.transport.joinDirect(c)
	switch {
	case b == nil:
		return result{}, false
	case place == 0:
		s.transport.runDirect(b)
	default:
		<-b.done
	}
	if b.results == nil {
		return result{}, false
	}
	return b.results[place], !needsRepeat(b.results[place])
}

// joinDirect adds a command to a direct batch, and returns the batch and the command's index in it. It returns a nil
// batch if the command has to go through the transport's queue instead.
func (t *transport) joinDirect(c command) (_ *directBatch, place int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.serverOf(c.key())
	if !s.isPrompt || !t.direct.allowsDirect() {
		return nil, 0
	}
	connections, batchSize := t.direct.limits()
	if b := s.openBatch; b != nil {
		if len(b.commands) >= batchSize {
			return nil, 0
		}
		b.commands = append(b.commands, c)
		return b, len(b.commands) - 1
	}

	b := &directBatch{ctx: s.directContext(), server: s, commands: []command{c}}
	switch {
	case s.borrowed < connections && s.mixed < mixedLimit(connections):
		s.borrowed++
		s.mixed++
		s.direct++
	case s.direct > 0:
		b.turn, b.done, b.lacksConnection = make(chan bool, 1), make(chan struct{}), true
		s.openBatch = b
	default: // All connections carry queued requests, which may take longer than directTimeout.
		return nil, 0
	}
	return b, 0
}

// directContext returns a context that expires after directTimeout, or up to a millisecond sooner. Batches share the
// context, because a timer per request would cost two concurrent callers a tenth of their throughput. No hook sees the
// context, so it needs none of a caller's values. The caller must hold the transport's mutex.
func (s *server) directContext() context.Context {
	if s.directEnd != nil {
		if end, _ := s.directEnd.Deadline(); time.Until(end) > directTimeout-time.Millisecond {
			return s.directEnd
		}
		if s.direct == 0 { // No batch uses the old context, so stop its timer, which would wake the process for nothing.
			s.stopDirectEnd()
		}
	}
	s.directEnd, s.stopDirectEnd = context.WithTimeout(context.Background(), directTimeout)
	return s.directEnd
}

// runDirect sends a batch on the calling goroutine. If the batch gets no connection, b.results stays nil.
func (t *transport) runDirect(b *directBatch) {
	s := b.server
	if b.turn != nil {
		defer close(b.done)
		if !<-b.turn {
			return
		}
		// Close the batch to new commands only now. That gives the callers who just used this connection a chance to
		// add their next requests.
		t.mu.Lock()
		s.openBatch = nil
		t.mu.Unlock()
	}
	sent := time.Now()
	b.results = t.direct.executeDirect(b.ctx, b.commands)
	for i := range b.results {
		b.results[i].sent = sent
	}
	isAnswered := !slices.ContainsFunc(b.results, needsRepeat)

	t.mu.Lock()
	defer t.mu.Unlock()
	if isAnswered {
		t.observe(s, b.results[len(b.results)-1].err)
	}
	if s.isPrompt = isAnswered && time.Since(sent) < promptReply; !s.isPrompt {
		t.lastSlowDirect = time.Now()
	}
	t.endDirect(s)
}

// endDirect hands the connection of a finished batch to the batch that waits for one, or else frees the connection.
// After a slow reply, or if requests are queued, the waiting batch does not get the connection. Its requests then go
// through the transport's queue, where priorities apply. The caller must hold t.mu.
func (t *transport) endDirect(s *server) {
	if b := s.openBatch; b != nil && b.lacksConnection {
		passesOn := s.isPrompt && !s.hasQueued()
		b.lacksConnection = false
		b.turn <- passesOn
		if passesOn {
			return
		}
		s.openBatch = nil
	}
	s.direct--
	t.giveBack(s, true)
}

// cancellationGraceLeft returns how long a cancelled call may still wait for its cleanup. That is less than
// cancellationGrace just after a slow direct request, during which the caller could not notice the cancellation.
func (r route) cancellationGraceLeft() time.Duration {
	if r.isQuorum() {
		return cancellationGrace
	}
	r.transport.mu.Lock()
	defer r.transport.mu.Unlock()
	return cancellationGrace - max(directTimeout-time.Since(r.transport.lastSlowDirect), 0)
}
