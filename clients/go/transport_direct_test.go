package redislock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A heldServer is a fake adapter that blocks each batch until the test answers it.
type heldServer struct {
	*scriptedServer
	*testing.T
	session *session
	batches chan heldBatch
	results sync.Map // The results of sendDirect, by key.
}

type heldBatch struct {
	text   string // "direct" or "usual", followed by the batch's keys.
	answer func() // Answers each command of the batch with its own key.
}

// withBusyConnections runs a test while requests for the keys a, b and c occupy all connections except the one that is
// reserved for renewals.
func withBusyConnections(t *testing.T, test func(s *heldServer, inFlight []heldBatch)) {
	synctest.Test(t, func(t *testing.T) {
		s := &heldServer{scriptedServer: &scriptedServer{}, T: t, batches: make(chan heldBatch, maxInFlight)}
		s.session = newSession(s)
		s.session.transport.direct = &directAdapter{
			&clientAdapter{hasOwnHooks: func() bool { return false }},
			func(ctx context.Context, commands []command) []result { return s.hold(ctx, "direct", commands) },
		}
		s.session.transport.serverOf("").isPrompt = true
		s.send("a", "b", "c")
		test(s, []heldBatch{s.expect("direct a"), s.expect("direct b"), s.expect("direct c")})

		time.Sleep(time.Hour)
		s.session.transport.mu.Lock()
		defer s.session.transport.mu.Unlock()
		if to := s.session.transport.serverOf(""); to.borrowed != 0 || to.mixed != 0 || to.direct != 0 || to.openBatch != nil {
			t.Errorf("not all was given back: %+v", to)
		}
	})
}

func (*heldServer) limits() (connections, batchSize int) {
	return maxConnections, maxInFlight / maxConnections
}

func (s *heldServer) execute(ctx context.Context, commands []command) []result {
	return s.hold(ctx, "usual", commands)
}

func (s *heldServer) hold(ctx context.Context, text string, commands []command) []result {
	var results []result
	for _, c := range commands {
		text += " " + c.key()
		results = append(results, result{value: c.key()})
	}
	answered := make(chan struct{})
	s.batches <- heldBatch{text, func() { close(answered); synctest.Wait() }}
	select {
	case <-answered:
		return results
	case <-ctx.Done():
		return failures(len(commands), ctx.Err())
	}
}

func (s *heldServer) send(keys ...string) {
	for _, key := range keys {
		go func() {
			switch r, isAnswered := s.session.sendDirect(command{"LOCK.ACQUIRE", key}); {
			case isAnswered:
				s.results.Store(key, r.value)
			case r.sent.IsZero():
				s.results.Store(key, "unsent")
			default:
				s.results.Store(key, "unanswered")
			}
		}()
		synctest.Wait()
	}
}

// expect checks that the next batch has the given text, and returns it. An empty text means that no batch is expected.
func (s *heldServer) expect(text string) (b heldBatch) {
	s.Helper()
	synctest.Wait()
	if len(s.batches) > 0 {
		b = <-s.batches
	}
	if b.text != text {
		s.Errorf("want %q, got %q", text, b.text)
		b.answer = func() {}
	}
	return b
}

func (s *heldServer) expectResult(key string, want any) {
	s.Helper()
	synctest.Wait()
	if got, _ := s.results.Load(key); got != want {
		s.Errorf("%s: want %v, got %v", key, want, got)
	}
}

func TestCallersWithoutAConnectionShareTheNextAndGetTheirOwnReplies(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		s.send("d", "e", "f")
		s.expect("")
		go s.session.transport.send(s.Context(), renewing, command{"LOCK.RENEW", "renewed"})
		s.expect("usual renewed").answer()
		s.expect("")

		inFlight[1].answer()
		shared := s.expect("direct d e f")
		// Start the next batch later. It must get its own timeout, without cancelling the batch in flight.
		time.Sleep(promptReply / 2)
		s.send("g")
		s.expect("")
		shared.answer()
		s.expect("direct g").answer()
		for _, key := range strings.Fields("b d e f g") {
			s.expectResult(key, key)
		}
	})
}

func TestADirectBatchIsBounded(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		var keys []string
		for n := range maxInFlight / maxConnections {
			keys = append(keys, fmt.Sprint(n))
		}
		s.send(append(slices.Clone(keys), "more")...)
		s.expectResult("more", "unsent")
		inFlight[0].answer()
		s.expect("direct " + strings.Join(keys, " "))
	})
}

func TestNoDirectBatchOvertakesAQueuedRequest(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		s.send("d", "e")
		go s.session.transport.send(s.Context(), releasing, command{"LOCK.RELEASE", "released"})
		s.expect("")
		inFlight[0].answer()
		s.expect("usual released")
		s.expectResult("d", "unsent")
		s.expectResult("e", "unsent")
	})
}

func TestNoDirectBatchFollowsASlowReply(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		s.send("d", "e")
		time.Sleep(promptReply)
		inFlight[0].answer()
		s.expect("")
		s.expectResult("d", "unsent")
		s.expectResult("e", "unsent")
	})
}

func TestNoCallerWaitsForAConnectionThatHasNoDirectTimeout(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		for _, b := range inFlight {
			b.answer()
			go s.session.transport.send(s.Context(), acquiring, command{"LOCK.ACQUIRE", "other"})
			s.expect("usual other")
		}
		s.send("d")
		s.expectResult("d", "unsent")
	})
}

func TestTheDirectTimeoutIncludesTheWaitForAConnection(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		s.send("d", "e")
		time.Sleep(promptReply / 2)
		inFlight[0].answer()
		s.expect("direct d e")
		time.Sleep(directTimeout - promptReply/2)
		s.expectResult("d", "unanswered")
		s.expectResult("e", "unanswered")
	})
}

// If the withdrawal were sent before the batch had ended, the request could still acquire the lock after its caller had
// left.
func TestACancelledCallerWithdrawsAfterItsBatchHasEnded(t *testing.T) {
	withBusyConnections(t, func(s *heldServer, inFlight []heldBatch) {
		s.send("d")
		ctx, cancel := context.WithCancel(s.Context())
		returned := make(chan error, 1)
		go func() {
			_, err := (&Locks{session: s.session, calls: map[*call]struct{}{}}).Acquire(ctx, "e")
			returned <- err
		}()
		synctest.Wait()
		cancel()
		for _, b := range inFlight {
			b.answer()
		}
		s.expect("direct d e")
		time.Sleep(directTimeout - time.Millisecond)
		s.expect("")

		time.Sleep(time.Millisecond)
		s.expect("usual e").answer() // The acquire request, resent through the queue.
		s.expect("usual e").answer() // The request that withdraws it.
		if err := <-returned; !errors.Is(err, context.Canceled) {
			s.Error(err)
		}
	})
}

// tryDirect returns how long an Acquire takes to fail, and when it sends direct requests. The server answers each
// request with reply, or is silent if reply is empty.
func tryDirect(t *testing.T, wait time.Duration, reply string) (took time.Duration, sent []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{rules: []step{{Request: "LOCK.*", Error: reply}}, stopped: make(chan struct{})}
		s, start := newSession(server), time.Now()
		s.transport.direct = &directAdapter{
			&clientAdapter{hasOwnHooks: func() bool { return false }},
			func(ctx context.Context, commands []command) []result {
				sent = append(sent, time.Since(start))
				return server.executeDirect(ctx, commands)
			},
		}
		s.transport.serverOf("k").isPrompt = true
		locks := &Locks{session: s, calls: map[*call]struct{}{}}
		if _, err := locks.Acquire(context.Background(), "k", Wait(wait)); err == nil {
			t.Error("the lock was granted")
		}
		took = time.Since(start)
		close(server.stopped)
		locks.Close()
		time.Sleep(time.Hour)
	})
	return took, sent
}

func TestADirectRequestDoesNotProlongAShortWait(t *testing.T) {
	for _, wait := range []time.Duration{0, directTimeout / 10, 2 * directTimeout} {
		if took, sent := tryDirect(t, wait, ""); took != wait+grace || len(sent) != 1 {
			t.Errorf("a wait of %v took %v, with direct requests at %v", wait, took, sent)
		}
	}
}

// An early retry must be direct, because only the direct timeout replaces a silent connection within the grace.
func TestARetryIsDirectUnlessItCouldOutlastTheGrace(t *testing.T) {
	for range 200 { // The pauses are random, so only some calls retry near the end of the grace.
		_, sent := tryDirect(t, 0, "LOADING Redis is loading the dataset in memory")
		if len(sent) < 2 || slices.Max(sent)+directTimeout > grace {
			t.Fatalf("direct requests at %v", sent)
		}
	}
}
