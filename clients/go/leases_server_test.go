//go:build go1.25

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

// A scriptedServer takes the place of the adapter: it records requests, and answers as it is told.
type scriptedServer struct {
	refusesSubscriptions bool
	info                 json.RawMessage // If set, the reply to each LOCK.INFO, which is then not recorded.
	stopped              chan struct{}   // Closed at the end of the case, which fails all requests.

	mu       sync.Mutex
	rules    []step
	requests []*scriptedRequest // Those that no rule has taken.
	ids      []string
	givenUp  []*scriptedRequest // Direct requests that have timed out, until they are repeated.
	events   chan event         // Of the subscription.

	largestDirect int // The most commands in a direct batch.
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

// answer gives the answer of a step or rule, if it has one.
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

// replyValue converts a reply of the table to the types of go-redis.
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
	// The table knows of one request. Its answer goes to the repetition, from which the server counts the lease too.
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

// next returns the oldest request that no step or rule has taken, or nil.
func (s *scriptedServer) next() (r *scriptedRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.requests) > 0 {
		r, s.requests = s.requests[0], s.requests[1:]
	}
	return r
}

// control takes the steps that change the server.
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

// execute ignores its context, as go-redis does while it reads.
func (s *scriptedServer) execute(_ context.Context, commands []command) []result {
	if commands[0][0] == "LOCK.INFO" && s.info != nil {
		return []result{{value: replyValue(s.info)}}
	}
	return []result{s.await(nil, s.record(commands[0], 0))}
}

// A companion shares a direct batch with the table's requests. No case expects its reply.
var companion = command{"LOCK.ACQUIRE", "companion"}

// executeDirect outlasts its deadline by a moment, since many cases answer just then.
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

// newDirectSession sends over the default four connections while replies are prompt.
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

// receive never times out, as if every PING got its reply.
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
