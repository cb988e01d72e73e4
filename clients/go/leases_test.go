package redislock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A leaseTable is the content of leases.json, whose format is described in clients/conformance/README.md.
type leaseTable struct {
	Settings map[string]any
	Openings map[string][]step
	Info     json.RawMessage
	Cases    []leaseCase
}

type leaseCase struct {
	Name, Opening, Subscription string
	Quorum, Info                bool
	Coordinators                int
	Keys                        []string
	Settings                    map[string]any
	Steps                       []step
}

type step struct {
	Do, Name, From, To, Call, Request, Error, Text, Result, Cause string
	Coordinator                                                   int
	// Time, Min, Max and Ends are in milliseconds, despite their type.
	Time           *time.Duration `json:"ms"`
	Min, Max, Ends *time.Duration
	Reply          json.RawMessage
	Broken, Held   bool
	Told           *bool
	Rules          []step
}

func TestLeaseTable(t *testing.T) {
	var table leaseTable
	text, err := os.ReadFile("../conformance/leases.json")
	if err = cmp.Or(err, json.Unmarshal(text, &table)); err != nil || len(table.Cases) == 0 {
		t.Fatal("no cases: ", err)
	}
	for _, c := range table.Cases {
		for _, by := range []path{usual, direct, batched} {
			if by == usual || !c.Quorum {
				t.Run(string(by)+c.Name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runCase(t, table, c, by) }) })
			}
		}
	}
}

// A path selects how the first request of each call is sent: through the transport's queue, or directly.
type path string

const (
	usual   path = ""
	direct  path = "direct/"
	batched path = "batched/" // The request joins a direct batch that another caller sends.
)

// openBatch opens a direct batch that contains the companion command, for the next request to join. The batch is sent
// when the returned function is called.
func openBatch(s *session) (send func()) {
	t := s.transport
	t.mu.Lock()
	to := t.serverOf("k")
	const others = maxConnections - 1
	to.borrowed, to.mixed, to.direct = to.borrowed+others, to.mixed+others, to.direct+others
	t.mu.Unlock()
	go s.sendDirect(companion)
	synctest.Wait()
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for range others {
			t.endDirect(to)
		}
	}
}

func runCase(t *testing.T, table leaseTable, c leaseCase, by path) {
	server := &scriptedServer{refusesSubscriptions: c.Subscription == "refused", stopped: make(chan struct{})}
	if !c.Info {
		server.info = table.Info
	}
	s := newSession(server)
	if by != usual {
		s = newDirectSession(server)
	}
	if c.Quorum {
		var dialers []dialer
		for index := range max(c.Coordinators, 1) {
			dialers = append(dialers, server.dialer(index+1))
		}
		s = newQuorumSession(dialers)
	}
	r := &runner{
		T: t, server: server, locks: &Locks{session: s, calls: map[*call]struct{}{}}, options: []Option{Owner("o")},
		times: map[string]time.Time{"start": time.Now()}, taken: map[string]*scriptedRequest{}, keys: c.Keys,
	}
	for name, value := range table.Settings {
		if _, ok := c.Settings[name]; !ok {
			r.set(name, value)
		}
	}
	for name, value := range c.Settings {
		r.set(name, value)
	}
	defer func() { // Stop all goroutines, because synctest fails a test that leaves one running.
		server.control(step{Do: "rules"})
		close(server.stopped)
		r.locks.Close()
		r.passUntil(time.Now().Add(time.Hour))
	}()
	for _, next := range slices.Concat(table.Openings[c.Opening], c.Steps) {
		sendBatch := func() {}
		if by != usual && next.Do == "call" { // Enable direct requests, as a prompt reply would.
			s.transport.mu.Lock()
			s.transport.serverOf("k").isPrompt = true
			s.transport.mu.Unlock()
			if by == batched {
				sendBatch = openBatch(s)
			}
		}
		r.take(next)
		synctest.Wait()
		sendBatch()
		synctest.Wait()
	}
	server.mu.Lock()
	if by == direct && server.largestDirect < 1 || by == batched && server.largestDirect < 2 {
		t.Error("no request took this path")
	}
	server.mu.Unlock()
	if left := server.next(); left != nil {
		t.Errorf("left over: %s", left.text)
	}
}

// anyLock has the methods that Lock and MultiLock share.
type anyLock interface {
	Held() bool
	LossCause() error
	Context() context.Context
	Release(context.Context) error
}

type returned struct {
	result string
	err    error
}

type runner struct {
	*testing.T
	server  *scriptedServer
	locks   *Locks
	options []Option
	times   map[string]time.Time
	// The requests that steps have matched, by step name. The latest is also stored under "".
	taken   map[string]*scriptedRequest
	cancel  context.CancelFunc
	keys    []string
	lock    atomic.Value // Holds an anyLock.
	isTold  atomic.Bool
	results sync.Map // Maps the name of a call to its result, of type returned.
	jumped  bool     // Whether a "jump" step has stopped the scheduler's timer.
}

func (r *runner) set(name string, value any) {
	number, _ := value.(float64)
	timed := map[string]func(time.Duration) Option{
		"ttl": TTL, "wait": Wait, "keep": Keep, "hold_at_least": HoldAtLeast, "failover_timeout": FailoverTimeout,
		"hold_at_most": HoldAtMost,
	}
	switch {
	case value == nil, name == "renew" && value == true, name == "shared" && value == false:
	case name == "renew":
		r.options = append(r.options, Fixed())
	case name == "shared":
		r.options = append(r.options, Shared())
	case name == "limit":
		r.options = append(r.options, Limit(int(number)))
	default:
		r.options = append(r.options, timed[name](milliseconds(int64(number))))
	}
}

func (r *runner) take(s step) {
	from := time.Now()
	if request := r.taken[s.From]; s.From != "" && request != nil {
		from = r.server.timeOf(request)
	} else if s.From != "" {
		from = r.times[s.From]
	}
	at := func(count *time.Duration, otherwise time.Duration) time.Time {
		return from.Add(*cmp.Or(count, &otherwise) * time.Millisecond)
	}
	r.times[s.Name] = time.Now()
	switch s.Do {
	case "call":
		r.call(s.Call, at(s.Time, 0).Sub(from))
	case "request":
		var request *scriptedRequest
		r.await(s, at(s.Max, 10), func() bool { request = r.server.next(); return request != nil })
		sent := r.server.timeOf(request)
		// If the step has neither "from" nor a positive "min", the request may have been sent during an earlier step.
		isEarly := sent.Before(at(s.Min, 0)) && (s.From != "" || at(s.Min, 0).After(from))
		if !request.matches(s) || isEarly || sent.After(at(s.Max, 10)) {
			r.Fatalf("want %s, got %s after %v", s.Request, request.text, sent.Sub(from))
		}
		if s.Coordinator != 0 && request.coordinator != s.Coordinator {
			r.Fatalf("%s went to coordinator %d", request.text, request.coordinator)
		}
		if s.Ends != nil {
			end := sent.Add(milliseconds(parseNumber(strings.Fields(request.text)[3])))
			if excess := end.Sub(at(s.Ends, 0)); excess < 0 || excess > 2*time.Millisecond {
				r.Fatalf("%s ends %v late", request.text, excess)
			}
		}
		r.taken[s.Name], r.taken[""] = request, request
	case "answer":
		r.taken[s.To].answer(s)
	case "rules", "message", "unsubscribe":
		r.server.control(s)
	case "pass":
		r.passUntil(at(s.Time, 0))
		// If the last request was resent meanwhile, count the delay from the repetition, so that its reply is equally
		// late.
		if last := r.taken[""]; s.From == "" && last != nil {
			if sent := r.server.timeOf(last); sent.After(from) {
				r.passUntil(sent.Add(*s.Time * time.Millisecond))
			}
		}
	case "jump":
		r.jumped = r.locks.session.scheduler.timer.Stop()
		time.Sleep(time.Until(at(s.Time, 0)))
	case "returned":
		r.await(s, at(s.Max, 10), func() bool { _, ok := r.results.Load(s.Call); return ok })
		value, _ := r.results.Load(s.Call)
		got := value.(returned)
		if !slices.Contains(strings.Split(s.Result, "|"), got.result) || !strings.Contains(fmt.Sprint(got.err), s.Cause) {
			r.Fatalf("%s: want %s %s, got %v", s.Call, s.Result, s.Cause, got)
		}
	case "pending":
		if result, ok := r.results.Load(s.Call); ok {
			r.Fatalf("%s has returned %s", s.Call, result)
		}
	case "held":
		r.check(s.Held, s.Told)
	case "lost":
		no, yes := false, true
		if s.Time != nil {
			r.passUntil(at(s.Time, 0).Add(-3 * time.Millisecond))
			r.check(true, &no)
		}
		r.passUntil(at(s.Time, 0).Add(2 * time.Millisecond))
		r.check(false, &yes)
		if cause := r.lock.Load().(anyLock).LossCause(); !errors.Is(cause, ErrLost) || !strings.Contains(cause.Error(), s.Cause) {
			r.Fatalf("want the cause %q, got %v", s.Cause, cause)
		}
	default:
		r.Fatalf("unknown step %s", s.Do)
	}
}

func (r *runner) passUntil(end time.Time) {
	if r.jumped {
		r.jumped = false
		r.locks.session.scheduler.runDue()
	}
	time.Sleep(time.Until(end))
	synctest.Wait()
}

func (r *runner) await(s step, end time.Time, isSo func() bool) {
	for !isSo() {
		if !time.Now().Before(end) {
			r.Fatalf("it did not happen: %s %s%s", s.Do, s.Call, s.Request)
		}
		r.passUntil(earlier(time.Now().Add(time.Millisecond), end))
	}
}

func (r *runner) check(wantHeld bool, wantTold *bool) {
	isTold := r.isTold.Load() // Read isTold first, because calling Held or Err can itself trigger the notice of the loss.
	lock := r.lock.Load().(anyLock)
	isAlive := lock.Context().Err() == nil
	if isHeld := lock.Held(); isHeld != wantHeld || isAlive != wantHeld || wantTold != nil && isTold != *wantTold {
		r.Fatalf("after %v: context alive %v, held %v, told %v", time.Since(r.times["start"]), isAlive, isHeld, isTold)
	}
}

func (r *runner) call(name string, ttl time.Duration) {
	r.results.Delete(name)
	switch ctx := context.Background(); name {
	case "acquire":
		ctx, r.cancel = context.WithCancel(ctx)
		go r.acquire(ctx)
	case "cancel":
		r.cancel()
	case "extend":
		go func() { r.record(name, "ok", r.lock.Load().(*Lock).Extend(ctx, ttl)) }()
	case "release":
		go func() { r.record(name, "held", r.lock.Load().(anyLock).Release(ctx)) }()
	default:
		r.Fatalf("unknown call %s", name)
	}
}

func (r *runner) acquireKeys(ctx context.Context) (_ anyLock, tokens string, _ error) {
	if r.keys == nil {
		lock, err := r.locks.Acquire(ctx, "k", r.options...)
		if err != nil {
			return nil, "", err
		}
		return lock, fmt.Sprint(lock.Token()), nil
	}
	lock, err := r.locks.AcquireAll(ctx, r.keys, r.options...)
	if err != nil {
		return nil, "", err
	}
	for _, key := range slices.Sorted(slices.Values(r.keys)) {
		tokens += fmt.Sprint(" ", lock.Tokens()[key])
	}
	return lock, tokens[1:], nil
}

func (r *runner) acquire(ctx context.Context) {
	lock, tokens, err := r.acquireKeys(ctx)
	if err != nil {
		r.record("acquire", "", err)
		return
	}
	r.lock.Store(lock)
	r.record("acquire", tokens, nil)
	select {
	case <-lock.Context().Done():
		r.isTold.Store(context.Cause(lock.Context()) == ErrLost)
	case <-r.server.stopped:
	}
}

func (r *runner) record(call, result string, err error) {
	if err != nil {
		result = "error"
	}
	for name, kind := range map[string]error{
		"busy": ErrBusy, "lost": ErrLost, "deadlock": ErrDeadlock, "queue-full": ErrQueueFull, "cancelled": context.Canceled,
	} {
		if errors.Is(err, kind) {
			result = name
		}
	}
	r.results.Store(call, returned{result, err})
}
