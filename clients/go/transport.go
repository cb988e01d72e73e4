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
	ctx      context.Context // Only its values count: the client's hooks get them.
	command  command
	priority priority
	done     func(result) // Called once, unless the request is dropped. Must not block.

	ttl time.Duration // The TTL of the lock if the request is a renewal, and otherwise zero.

	server       *server
	place        *list.Element // Nil once the request has left the queue.
	stopWatching func()        // Ends the pace monitor's watch. Nil unless the request is a renewal that had to wait.
}

// A server has the requests for one node, so that a silent node holds back no other.
type server struct {
	queues   [priorities]list.List
	borrowed int  // Connections in use, those whose attempt has timed out included.
	mixed    int  // Connections that carry more than renewals.
	isPrompt bool // The last attempt had a prompt reply.
	failed   bool // The last attempt did not reach a primary.
	outage   outage
	pace     paceMonitor
	cause    error // The client's last error, if no reply has come since.
	replies  int

	direct        int             // Those of the mixed connections on which a caller sends.
	openBatch     *directBatch    // The one that callers can still join.
	directEnd     context.Context // Shared by the direct batches of one millisecond.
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

// mixedLimit keeps the last connection for renewals, unless it is the only one.
func mixedLimit(connections int) int { return max(connections-1, 1) }

// A transport sends requests over a bounded number of the client's connections. Requests that find none free wait,
// and then share a pipeline.
type transport struct {
	adapter   adapter
	direct    *directAdapter // The same, if it is of that kind.
	recovered func()         // Called when a server replies after a failure: it may be another one.

	mu                             sync.Mutex
	servers                        map[string]*server
	lookups, recoveries, diagnosis rateLimit
	lastSlowDirect                 time.Time
}

func newTransport(adapter adapter, recovered func()) *transport {
	direct, _ := adapter.(*directAdapter)
	return &transport{adapter: adapter, direct: direct, recovered: recovered, servers: map[string]*server{}}
}

// send makes one attempt. It returns errNoReply as soon as ctx ends.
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

// submit starts an attempt without waiting for it.
func (t *transport) submit(r *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.enqueue(r)
	if r.place != nil && r.ttl > 0 {
		r.stopWatching = r.server.pace.watch(r.ttl)
	}
}

// drop removes a request that was not sent yet, and reports whether it did.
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

// cause returns why the server of a key is out of reach, or nil if the client has not said.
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

// diagnose looks for a cause in the background. go-redis may redial for longer than a caller waits, and says nothing
// meanwhile.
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
		if s.replies == replies && (s.cause == nil || errors.Is(s.cause, recorded)) { // Otherwise an attempt has said more meanwhile.
			s.cause, recorded = cause, cause
		}
	}
	go func() {
		if options := t.adapter.unconnected(key); options != nil {
			tryToConnect(options, record)
		}
	}()
}

// serverOf needs t.mu.
func (t *transport) serverOf(key string) *server {
	name := t.adapter.serverOf(key)
	if t.servers[name] == nil {
		t.servers[name] = &server{}
	}
	return t.servers[name]
}

// enqueue needs t.mu.
func (t *transport) enqueue(r *request) {
	r.server = t.serverOf(r.command.key())
	r.place = r.server.queues[r.priority].PushBack(r)
	t.dispatch(r.server)
}

// dispatch starts a batch on each free connection. It needs t.mu.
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

// run sends a batch. Its requests fail after the attempt timeout, but the connection counts as borrowed until
// go-redis returns: otherwise a silent server would drain the application's pool.
func (t *transport) run(s *server, batch []*request, isMixed bool) {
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

	diagnosis := time.AfterFunc(grace/2, func() { t.diagnose(commands[0].key()) }) // In time for a try.
	results := t.adapter.execute(ctx, commands)
	diagnosis.Stop()
	isInTime := stopTimeout()
	close(returned)
	for i := range results {
		// This deadline is the attempt's, and must not pass for the caller's.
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

// giveBack ends the use of a connection. It needs t.mu.
func (t *transport) giveBack(s *server, isMixed bool) {
	s.borrowed--
	if isMixed {
		s.mixed--
	}
	if s.hasQueued() {
		t.dispatch(s)
	}
}

// watchSilent looks for a new primary while a connection hangs, and moves the waiting requests there.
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

// observe records how an attempt ended. It needs t.mu.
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
