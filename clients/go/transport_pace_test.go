package redislock

import (
	"context"
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A distantServer grants and renews every lock after one round trip. As an adapter it has ten connections and no
// pipelines, like a client with hooks and a pool of 20. It also serves as the connection to a coordinator.
type distantServer struct {
	scriptedServer
	roundTrip   atomic.Int64
	hangsOnce   atomic.Bool  // The adapter's next request hangs for 30 seconds.
	silentUntil atomic.Value // Holds a time.Time. The server sends no reply before that time.
}

func (*distantServer) limits() (connections, batchSize int) { return 10, 1 }

func (s *distantServer) execute(ctx context.Context, _ []command) []result {
	if s.hangsOnce.Swap(false) {
		time.Sleep(30 * time.Second)
	}
	s.awaitReply(context.WithoutCancel(ctx))
	return []result{{value: int64(1)}}
}

func (s *distantServer) awaitReply(ctx context.Context) bool {
	silentUntil, _ := s.silentUntil.Load().(time.Time)
	return sleep(ctx, max(time.Until(silentUntil), 0)+time.Duration(s.roundTrip.Load()), nil)
}

type distantCoordinator struct{ *distantServer }

func (c distantCoordinator) execute(ctx context.Context, request command) result {
	switch {
	case !c.awaitReply(ctx):
		return result{err: errNoReply}
	case request[0] == "LOCK.QACQUIRE":
		return result{value: []any{int64(1), request[3]}}
	case request[0] == "LOCK.QRENEW":
		return result{value: request[3]}
	}
	return result{value: int64(1)}
}

func (distantCoordinator) close() {}

// A paceTrial holds locks on a distantServer, and captures the log.
type paceTrial struct {
	*testing.T
	server      *distantServer
	locks       *Locks
	connections int
	held        []*Lock

	mu     sync.Mutex
	logged strings.Builder
}

func (p *paceTrial) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.logged.Write(line)
}

func (p *paceTrial) hold(count int, ttl time.Duration) {
	for range count {
		lock, err := p.locks.Acquire(context.Background(), fmt.Sprint(len(p.held)), TTL(ttl))
		if err != nil {
			p.Fatal(err)
		}
		p.held = append(p.held, lock)
	}
}

// want checks the number of warnings and whether a lock was lost. A loss must come after the first warning.
func (p *paceTrial) want(warnings int, hasLoss bool) {
	p.Helper()
	const behind, lost = "renewals are falling behind, locks may be lost: ", "was lost"
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	text := p.logged.String()
	before, _, _ := strings.Cut(text, behind)
	if strings.Count(text, behind) != warnings || strings.Contains(text, lost) != hasLoss || strings.Contains(before, lost) {
		p.Errorf("want %d warnings, and after them a loss: %v, got:\n%.1000s", warnings, hasLoss, text)
	}
}

// onServerAndQuorum runs a test on a fake clock, once for each kind of session.
func onServerAndQuorum(t *testing.T, test func(*paceTrial)) {
	defer log.SetOutput(log.Writer())
	for _, kind := range []string{"server", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &paceTrial{T: t, server: &distantServer{}, connections: 10}
				p.locks = &Locks{session: newSession(p.server), calls: map[*call]struct{}{}}
				if kind == "quorum" {
					dial := func(context.Context) (connection, error) { return distantCoordinator{p.server}, nil }
					p.locks.session, p.connections = newQuorumSession([]dialer{dial}), quorumConnections
				}
				log.SetOutput(p)
				test(p)
				p.server.roundTrip.Store(0)
				for _, lock := range p.held {
					lock.Release(context.Background())
				}
				time.Sleep(time.Minute)
			})
		})
	}
}

func TestOverloadIsLoggedOnceBeforeALoss(t *testing.T) {
	onServerAndQuorum(t, func(p *paceTrial) {
		p.hold(8*p.connections, 9*time.Second)
		p.server.roundTrip.Store(int64(time.Second))
		time.Sleep(12 * time.Second)
		p.want(1, true)
	})
}

// While a connection hangs, the transport queues all waiting requests anew each second. That must not reset their
// measured waiting times.
func TestOverloadIsLoggedWhileAConnectionHangs(t *testing.T) {
	onServerAndQuorum(t, func(p *paceTrial) {
		p.hold(25*p.connections, 30*time.Second)
		p.server.roundTrip.Store(int64(time.Second))
		p.server.hangsOnce.Store(true)
		time.Sleep(31 * time.Second)
		p.want(1, true)
	})
}

// The renewals of the long leases occupy all connections without being late themselves. The renewal of the short lease
// never gets a connection, and must still cause the warning.
func TestAShortLeaseBehindLongOnesIsLoggedBeforeItsLoss(t *testing.T) {
	onServerAndQuorum(t, func(p *paceTrial) {
		p.hold(8*p.connections, 30*time.Second)
		time.Sleep(9500 * time.Millisecond)
		p.hold(1, 3*time.Second)
		p.server.roundTrip.Store(int64(400 * time.Millisecond))
		time.Sleep(5 * time.Second)
		p.want(1, true)
	})
}

func TestAnOutageIsNoOverload(t *testing.T) {
	onServerAndQuorum(t, func(p *paceTrial) {
		p.hold(3*p.connections, 15*time.Second)
		p.server.roundTrip.Store(int64(20 * time.Millisecond))
		time.Sleep(5010 * time.Millisecond) // The first renewals are in flight, and the others wait for a connection.
		p.server.silentUntil.Store(time.Now().Add(7 * time.Second))
		time.Sleep(20 * time.Second)
		p.want(0, false)
	})
}

// REFERENCE.md says that a client with hooks can renew connections × (TTL/3) / round trip locks. None of that many
// locks may be lost.
func TestTheDocumentedNumberOfLocksIsKept(t *testing.T) {
	onServerAndQuorum(t, func(p *paceTrial) {
		const ttl, roundTrip = 3 * time.Second, 200 * time.Millisecond
		p.hold(p.connections*int(ttl/3/roundTrip), ttl)
		p.server.roundTrip.Store(int64(roundTrip))
		time.Sleep(3 * ttl)
		for _, lock := range p.held {
			if !lock.Held() {
				p.Fatal(lock.LossCause())
			}
		}
	})
}
