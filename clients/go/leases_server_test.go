package redislock

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A scriptedServer is a fake adapter. It records requests, and answers them as the test case says.
type scriptedServer struct {
	refusesSubscriptions bool
	// If info is set, it is the reply to every LOCK.INFO, and those requests are not recorded.
	info    json.RawMessage
	stopped chan struct{} // Closed at the end of the test case, which makes all requests fail.

	mu       sync.Mutex
	rules    []step
	requests []*scriptedRequest // The requests that no rule has matched.
	ids      []string
	givenUp  []*scriptedRequest // Direct requests that have timed out and have not been resent yet.
	events   chan event         // The events that the subscription will receive.

	largestDirect int // The number of commands in the largest direct batch so far.
}

type scriptedRequest struct {
	text        string
	sent        time.Time // Guarded by the server's mutex.
	coordinator int
	reply       chan result
}

type errorReply string

func (e errorReply) Error() string { return string(e) }
func (errorReply) RedisError()     {}

func (r *scriptedRequest) matches(s step) bool {
	return regexp.MustCompile("^(?:" + s.Request + ")$").MatchString(r.text)
}

// answer replies to the request with the reply or error from a step or rule. It does nothing if the step has none.
func (r *scriptedRequest) answer(s step) {
	switch {
	case s.Broken:
		r.reply <- result{err: net.ErrClosed}
	case s.Error != "":
		r.reply <- result{err: errorReply(s.Error)}
	case s.Reply == nil:
	case string(s.Reply) == "null":
		r.reply <- result{err: redis.Nil}
	default:
		r.reply <- result{value: replyValue(s.Reply)}
	}
}

// replyValue converts a JSON reply from leases.json to the types that go-redis returns.
func replyValue(reply json.RawMessage) any {
	var number int64
	var items []json.RawMessage
	switch {
	case string(reply) == "null":
		return nil
	case json.Unmarshal(reply, &number) == nil:
		return number
	case json.Unmarshal(reply, &items) == nil:
		values := make([]any, len(items))
		for i, item := range items {
			values[i] = replyValue(item)
		}
		return values
	}
	return strings.Trim(string(reply), `"`)
}

var randomDigits = regexp.MustCompile("(redis-lock:)?[0-9a-f]{32}")

func (s *scriptedServer) record(c command, coordinator int) *scriptedRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := randomDigits.ReplaceAllStringFunc(strings.TrimSpace(fmt.Sprintln(c...)), func(id string) string {
		if len(id) > 32 {
			return "channel"
		}
		if !slices.Contains(s.ids, id) {
			s.ids = append(s.ids, id)
		}
		return fmt.Sprint("id", slices.Index(s.ids, id)+1)
	})
	// A direct request that timed out and its repetition count as one request in leases.json. The scripted answer goes
	// to the repetition, so record the repetition's time, from which the lease is counted.
	if i := slices.IndexFunc(s.givenUp, func(r *scriptedRequest) bool { return r.text == text }); i >= 0 {
		r := s.givenUp[i]
		r.sent, s.givenUp = time.Now(), slices.Delete(s.givenUp, i, i+1)
		return r
	}
	r := &scriptedRequest{text, time.Now(), coordinator, make(chan result, 1)}
	if i := slices.IndexFunc(s.rules, r.matches); i >= 0 {
		r.answer(s.rules[i])
	} else {
		s.requests = append(s.requests, r)
	}
	return r
}

// next removes and returns the oldest request that no step or rule has matched, or nil if there is none.
func (s *scriptedServer) next() (r *scriptedRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.requests) > 0 {
		r, s.requests = s.requests[0], s.requests[1:]
	}
	return r
}

// control runs the steps of a test case that change the server's behaviour or send a notification.
func (s *scriptedServer) control(st step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch st.Do {
	case "rules":
		s.rules = st.Rules
	case "unsubscribe":
		close(s.events)
	case "message":
		for i, id := range s.ids {
			st.Text = strings.ReplaceAll(st.Text, fmt.Sprint("id", i+1), id)
		}
		s.events <- event{message: st.Text}
	}
}

func (s *scriptedServer) await(giveUp <-chan struct{}, request *scriptedRequest) result {
	select {
	case r := <-request.reply:
		return r
	case <-giveUp:
		return result{err: errNoReply}
	case <-s.stopped:
		return result{err: redis.ErrClosed}
	}
}

// execute ignores its context, as go-redis does while it reads a reply.
func (s *scriptedServer) execute(_ context.Context, commands []command) []result {
	if commands[0][0] == "LOCK.INFO" && s.info != nil {
		return []result{{value: replyValue(s.info)}}
	}
	return []result{s.await(nil, s.record(commands[0], 0))}
}

// companion is another caller's command, which shares a direct batch with the requests under test. No test case looks
// at its reply.
var companion = command{"LOCK.ACQUIRE", "companion"}

// executeDirect times out a millisecond after its deadline, because many test cases answer exactly at that deadline.
func (s *scriptedServer) executeDirect(ctx context.Context, commands []command) []result {
	deadline, _ := ctx.Deadline()
	patient, cancel := context.WithDeadline(context.Background(), deadline.Add(time.Millisecond))
	defer cancel()
	results := make([]result, len(commands))
	requests := make([]*scriptedRequest, len(commands))
	for i, c := range commands {
		if c.key() == companion.key() {
			results[i].value = int64(999)
		} else {
			requests[i] = s.record(c, 0)
		}
	}
	for i, request := range requests {
		if request == nil {
			continue
		}
		results[i] = s.await(patient.Done(), request)
		s.mu.Lock()
		s.largestDirect = max(s.largestDirect, len(commands))
		if results[i].err == errNoReply {
			s.givenUp = append(s.givenUp, request)
		}
		s.mu.Unlock()
	}
	return results
}

// newDirectSession returns a session that sends on the caller's goroutine while replies are prompt, with the default
// limit of four connections.
func newDirectSession(server *scriptedServer) *session {
	s := newSession(server)
	s.transport.direct = &directAdapter{&clientAdapter{hasOwnHooks: func() bool { return false }}, server.executeDirect}
	return s
}

func (s *scriptedServer) timeOf(r *scriptedRequest) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return r.sent
}

func (*scriptedServer) limits() (connections, batchSize int) { return maxInFlight, 1 }
func (*scriptedServer) serverOf(string) string               { return "" }
func (*scriptedServer) mayRedirect() bool                    { return false }
func (*scriptedServer) lookUpPrimary()                       {}
func (*scriptedServer) hasLeft(context.Context, string) bool { return false }
func (*scriptedServer) unconnected(string) *redis.Options    { return nil }

func (s *scriptedServer) publishers() []publisher {
	return []publisher{func(context.Context, string) (subscription, error) {
		if s.refusesSubscriptions {
			return nil, errorReply("NOPERM no permissions to access a channel")
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.events = make(chan event, 1)
		s.events <- event{isConfirmation: true}
		return scriptedSubscription(s.events), nil
	}}
}

type scriptedSubscription chan event

// receive never times out, which simulates a connection on which every PING is answered.
func (s scriptedSubscription) receive(ctx context.Context) (event, error) {
	select {
	case e, isOpen := <-s:
		if isOpen {
			return e, nil
		}
	case <-ctx.Done():
	}
	return event{}, net.ErrClosed
}

func (scriptedSubscription) ping(context.Context) error { return nil }
func (scriptedSubscription) close()                     {}

type scriptedConnection struct {
	*scriptedServer
	coordinator int
}

func (s *scriptedServer) dialer(coordinator int) dialer {
	return func(context.Context) (connection, error) { return scriptedConnection{s, coordinator}, nil }
}

func (s scriptedConnection) execute(ctx context.Context, c command) result {
	return s.await(ctx.Done(), s.record(c, s.coordinator))
}
func (scriptedConnection) close() {}
