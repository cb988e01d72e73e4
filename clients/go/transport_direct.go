package redislock

import (
	"context"
	"slices"
	"time"
)

// Beyond this round trip, the switch to another goroutine and back costs too little to matter.
const promptReply = 5 * time.Millisecond

// A directBatch is one request that found a free connection, or those that waited for one together. Its first caller
// sends it.
type directBatch struct {
	ctx     context.Context // Ends within the direct timeout after the first caller came.
	server  *server
	results []result // Nil if the batch was not sent.

	// Both are nil if a connection was free.
	turn chan bool     // Gets whether another batch passes its connection on.
	done chan struct{} // Closed when the results are final.

	// The transport's mutex guards these while the batch is open.
	commands        []command
	lacksConnection bool
}

// sendDirect tries a request on a caller's goroutine, which is twice as fast on a near server. It returns within the
// direct timeout, and never while the request is still to be written: a withdrawal comes after it. Unless it is answered,
// the caller sends it in the usual way, so the server must know a copy of it. result.sent tells whether it was tried.
func (s *session) sendDirect(c command) (_ result, isAnswered bool) {
	// A timeout closes the connection, and with that the server would cut short the places of this process's waiters.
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

// joinDirect puts a command into a batch, or returns nil if it has to go the usual way.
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
	default: // The other requests may keep their connections for longer than a caller can wait.
		return nil, 0
	}
	return b, 0
}

// directContext ends after the direct timeout, or a millisecond sooner: a timer for each request would cost two
// callers a tenth of their rate. It needs none of a caller's values, since no hook sees it. It needs t.mu.
func (s *server) directContext() context.Context {
	if s.directEnd != nil {
		if end, _ := s.directEnd.Deadline(); time.Until(end) > directTimeout-time.Millisecond {
			return s.directEnd
		}
		if s.direct == 0 { // No batch has it, and its timer would wake the process for nothing.
			s.stopDirectEnd()
		}
	}
	s.directEnd, s.stopDirectEnd = context.WithTimeout(context.Background(), directTimeout)
	return s.directEnd
}

// runDirect sends a batch, unless it gets no connection.
func (t *transport) runDirect(b *directBatch) {
	s := b.server
	if b.turn != nil {
		defer close(b.done)
		if !<-b.turn {
			return
		}
		// It closes only now, so that the callers who had the connection could join with their next requests.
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

// endDirect passes a connection on to the batch that lacks one, or gives it back. After a slow reply, or if requests
// are queued, that batch goes the usual way and so takes its turn by priority. It needs t.mu.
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

// cancellationGraceLeft allows for a direct request that may have kept the caller from noticing its cancellation.
func (r route) cancellationGraceLeft() time.Duration {
	if r.isQuorum() {
		return cancellationGrace
	}
	r.transport.mu.Lock()
	defer r.transport.mu.Unlock()
	return cancellationGrace - max(directTimeout-time.Since(r.transport.lastSlowDirect), 0)
}
