package redislock

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// A priority orders the requests that wait for a connection.
type priority int

const (
	renewing priority = iota
	releasing
	inspecting
	acquiring
	priorities
)

// A request is one attempt to send a command.
type request struct {
	// ctx supplies the values that the Redis client's hooks see. Cancelling it does not abort a request that was sent.
	ctx      context.Context
	command  command
	priority priority
	done     func(result) // done receives the result once, unless the request is dropped from the queue. It must not block.

	ttl time.Duration // The TTL of the lock if the request is a renewal, and otherwise zero.

	server *server
	place  *list.Element // The request's entry in the server's queue. Nil once it has left the queue.
	// stopWatching stops the pace monitor's timer for this request. It is nil unless the request is a renewal that had
	// to wait for a connection.
	stopWatching func()
}

// A server holds the request queues and connection counts for one Redis node. Each node has its own, so that an
// unresponsive node does not delay requests for the others.
type server struct {
	queues   [priorities]list.List
	borrowed int  // The number of connections in use, including those that hang after a timeout.
	mixed    int  // The number of borrowed connections that carry requests other than renewals.
	isPrompt bool // Whether the last attempt got its reply within promptReply.
	failed   bool // Whether an attempt has failed to reach a primary, and no recovery has been reported since.
	outage   outage
	pace     paceMonitor
	cause    error // The Redis client's last error, or nil if a reply has arrived since.
	replies  int

	direct        int             // The number of mixed connections that sendDirect is using.
	openBatch     *directBatch    // The direct batch that callers can still join, or nil.
	directEnd     context.Context // The timeout context shared by direct batches that start within a millisecond.
	stopDirectEnd context.CancelFunc
}

func (s *server) hasQueued() bool {
	for p := range priorities {
		if s.queues[p].Len() > 0 {
			return true
		}
	}
	return false
}

// mixedLimit returns how many connections may carry requests other than renewals. One connection is reserved for
// renewals, unless it is the only one.
func mixedLimit(connections int) int { return max(connections-1, 1) }

// A transport sends requests over a bounded number of the Redis client's connections. While all of those are busy,
// requests wait in queues, and are then sent together in a pipeline.
type transport struct {
	adapter adapter
	direct  *directAdapter // The same adapter if it is a directAdapter, and otherwise nil.
	// recovered is called when a server replies again after a failure, because the primary may have changed.
	recovered func()

	mu                             sync.Mutex
	servers                        map[string]*server
	lookups, recoveries, diagnosis rateLimit
	lastSlowDirect                 time.Time
}

func newTransport(adapter adapter, recovered func()) *transport {
	direct, _ := adapter.(*directAdapter)
	return &transport{adapter: adapter, direct: direct, recovered: recovered, servers: map[string]*server{}}
}

// send sends a command once and waits for the result. If ctx ends first, the result's error is errNoReply.
func (t *transport) send(ctx context.Context, p priority, c command) result {
	return t.sendRequest(&request{ctx: ctx, command: c, priority: p})
}

// sendRenewal is like send, and also logs a warning if the renewal waits too long for a connection.
func (t *transport) sendRenewal(ctx context.Context, ttl time.Duration, c command) result {
	return t.sendRequest(&request{ctx: ctx, command: c, priority: renewing, ttl: ttl})
}

func (t *transport) sendRequest(r *request) result {
	done := make(chan result, 1)
	r.done = func(r result) { done <- r }
	began := time.Now()
	t.submit(r)
	select {
	case result := <-done:
		return result
	case <-r.ctx.Done():
		if t.drop(r) {
			return result{err: errNoReply}
		}
		return result{err: errNoReply, sent: began}
	}
}

// submit queues a request for sending, and returns without waiting for the result.
func (t *transport) submit(r *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.enqueue(r)
	if r.place != nil && r.ttl > 0 {
		r.stopWatching = r.server.pace.watch(r.ttl)
	}
}

// drop removes a request from its queue. It reports false if the request has already been taken for sending.
func (t *transport) drop(r *request) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.place == nil {
		return false
	}
	r.server.queues[r.priority].Remove(r.place)
	r.place = nil
	r.endWait()
	return true
}

// endWait tells the pace monitor that the request no longer waits for a connection.
func (r *request) endWait() {
	if r.stopWatching != nil {
		r.stopWatching()
	}
}

// cause returns why the key's server cannot be reached, or nil if no reason is known.
func (t *transport) cause(key string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.serverOf(key).cause
}

func (t *transport) outageOf(key string) *outage {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &t.serverOf(key).outage
}

// diagnose opens a test connection in the background, to learn why the key's server does not answer. go-redis may keep
// redialling for longer than a caller waits, and reports no error until it gives up.
func (t *transport) diagnose(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.serverOf(key)
	if s.cause != nil || !t.diagnosis.allow() {
		return
	}
	replies := s.replies
	var recorded error
	record := func(cause error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		// Discard the finding if a real request has meanwhile got a reply or an error of its own.
		if s.replies == replies && (s.cause == nil || errors.Is(s.cause, recorded)) {
			s.cause, recorded = cause, cause
		}
	}
	go func() {
		if options := t.adapter.unconnected(key); options != nil {
			tryToConnect(options, record)
		}
	}()
}

// serverOf returns the state of the key's server, and creates it on first use. The caller must hold t.mu.
func (t *transport) serverOf(key string) *server {
	name := t.adapter.serverOf(key)
	if t.servers[name] == nil {
		t.servers[name] = &server{}
	}
	return t.servers[name]
}

// enqueue queues a request for its key's server, and sends it if a connection is free. The caller must hold t.mu.
func (t *transport) enqueue(r *request) {
	r.server = t.serverOf(r.command.key())
	r.place = r.server.queues[r.priority].PushBack(r)
	t.dispatch(r.server)
}

// dispatch sends a batch of queued requests on each free connection, renewals first. The caller must hold t.mu.
func (t *transport) dispatch(s *server) {
	connections, batchSize := t.adapter.limits()
	for s.borrowed < connections {
		batch := s.take(nil, renewing, batchSize)
		renewals := len(batch)
		if s.mixed < mixedLimit(connections) && (renewals == 0 || batchSize > 1) {
			for p := releasing; p < priorities; p++ {
				batch = s.take(batch, p, renewals+batchSize)
			}
		}
		if len(batch) == 0 {
			return
		}
		for _, r := range batch[:renewals] {
			r.endWait()
		}
		isMixed := len(batch) > renewals
		s.borrowed++
		if isMixed {
			s.mixed++
		}
		go t.run(s, batch, isMixed)
	}
}

// take moves requests from a queue to a batch, until the batch has the given size.
func (s *server) take(batch []*request, p priority, size int) []*request {
	for queue := &s.queues[p]; queue.Len() > 0 && len(batch) < size; {
		r := queue.Remove(queue.Front()).(*request)
		r.place = nil
		batch = append(batch, r)
	}
	return batch
}

// run sends a batch and delivers its results. The requests fail after attemptTimeout, but the connection counts as
// borrowed until go-redis returns. Otherwise an unresponsive server would use up the application's whole pool.
func (t *transport) run(s *server, batch []*request, isMixed bool) {
	growStack()
	commands := make([]command, len(batch))
	for i, r := range batch {
		commands[i] = r.command
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(batch[0].ctx), attemptTimeout)
	defer cancel()
	attempt, stopAttempt := withRunningTimeout(context.Background(), 0, attemptTimeout)
	defer stopAttempt()
	sent := time.Now()
	finish := func(results []result) {
		for i, r := range batch {
			if !results[i].wasRefused {
				results[i].sent = sent
			}
			r.done(results[i])
		}
	}
	returned := make(chan struct{})
	stopTimeout := context.AfterFunc(attempt, func() {
		finish(failures(len(batch), errNoReply))
		t.watchSilent(s, returned)
	})

	// Start the diagnosis early enough that even a call with Wait(0) can report the cause before its grace period ends.
	diagnosis := time.AfterFunc(grace/2, func() { t.diagnose(commands[0].key()) })
	results := t.adapter.execute(ctx, commands)
	diagnosis.Stop()
	isInTime := stopTimeout()
	close(returned)
	for i := range results {
		// Replace the context error of the attempt's own timeout. The application would mistake it for the deadline of
		// its own context.
		if errors.Is(results[i].err, context.DeadlineExceeded) {
			results[i].err = errNoReply
		}
	}

	s.pace.observe(sent, results[len(results)-1].err)
	t.mu.Lock()
	t.observe(s, results[len(results)-1].err)
	s.isPrompt = !s.failed && time.Since(sent) < promptReply
	t.giveBack(s, isMixed)
	t.mu.Unlock()
	if isInTime {
		finish(results)
	}
}

// giveBack counts a connection as free again, and uses it for any queued requests. The caller must hold t.mu.
func (t *transport) giveBack(s *server, isMixed bool) {
	s.borrowed--
	if isMixed {
		s.mixed--
	}
	if s.hasQueued() {
		t.dispatch(s)
	}
}

// watchSilent runs while a connection hangs, until returned is closed. Once a second it triggers a lookup of the
// primary and queues the waiting requests anew, so that they move to the new primary after a failover.
func (t *transport) watchSilent(s *server, returned <-chan struct{}) {
	ticker := time.NewTicker(lookupInterval)
	defer ticker.Stop()
	for {
		t.mu.Lock()
		t.observe(s, errNoReply)
		for p := range priorities {
			for _, r := range s.take(nil, p, s.queues[p].Len()) {
				t.enqueue(r)
			}
		}
		t.mu.Unlock()
		select {
		case <-returned:
			return
		case <-ticker.C:
		}
	}
}

// observe updates the server's state after an attempt that ended with err, and triggers a lookup of the primary if err
// suggests a failover. The caller must hold t.mu.
func (t *transport) observe(s *server, err error) {
	if needsLookup(err) {
		s.failed = true
		s.cause = lastFailure(s.cause, err)
		if t.lookups.allow() {
			t.adapter.lookUpPrimary()
		}
		return
	}
	s.cause = nil
	s.replies++
	if !isTransient(err) {
		s.outage.end()
	}
	if s.failed && t.recoveries.allow() {
		s.failed = false
		go t.recovered()
	}
}
