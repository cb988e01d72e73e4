package redislock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// linksPerPriority bounds the requests in flight. A coordinator works on one request of a connection at a time, so
// pipelines would gain little.
const linksPerPriority = 2

var errStateUnknown = errors.New("redislock: NOQUORUM too few nodes answered")

// A quorum knows which coordinator is in use, and who waits in this process.
type quorum struct {
	coordinators []*coordinator
	current      atomic.Pointer[coordinator]
	room         [priorities]semaphore

	mu     sync.Mutex
	queues map[string]*localQueue
}

func newQuorum(dialers []dialer) *quorum {
	q := &quorum{queues: map[string]*localQueue{}}
	for _, dial := range dialers {
		q.coordinators = append(q.coordinators, &coordinator{dial: dial})
	}
	for i, c := range q.coordinators {
		c.next = q.coordinators[(i+1)%len(dialers)]
	}
	q.current.Store(q.coordinators[0])
	for p := range q.room {
		q.room[p] = make(semaphore, linksPerPriority)
	}
	return q
}

// send waits for room, and makes one attempt on the current coordinator.
func (q *quorum) send(ctx context.Context, p priority, limit time.Duration, c command) result {
	if !q.room[p].take(ctx) {
		return result{err: errNoReply}
	}
	defer q.room[p].give()
	return q.sendTo(ctx, q.current.Load(), limit, c)
}

// probe inspects a lock through one coordinator. A failure also fails the probes that wait behind it, which would
// otherwise time out one after the other.
func (q *quorum) probe(ctx context.Context, to *coordinator, key string) (Info, error) {
	failures := to.failedProbes.Load()
	if !q.room[inspecting].take(ctx) {
		return Info{}, errNoReply
	}
	defer q.room[inspecting].give()
	if to.failedProbes.Load() != failures {
		return Info{}, errNoReply
	}
	r := q.sendTo(ctx, to, attemptTimeout, command{"LOCK.INFO", key})
	if isTransient(r.err) && ctx.Err() == nil {
		to.failedProbes.Add(1)
	}
	return decodeInfo(key, r)
}

func (q *quorum) sendTo(ctx context.Context, to *coordinator, limit time.Duration, c command) result {
	attempt, cancel := context.WithTimeout(ctx, min(max(limit, minQuorumTimeout), attemptTimeout))
	defer cancel()
	r := to.call(attempt, c)
	if c[0] == "LOCK.INFO" && decodeFields(r.value)["state"] == "unknown" {
		r.err = errStateUnknown
	}
	q.observe(ctx, to, r)
	return r
}

// observe moves on from a coordinator that has failed, unless another request has done so or the caller has left.
func (q *quorum) observe(ctx context.Context, c *coordinator, r result) {
	if ctx.Err() != nil || !isTransient(r.err) {
		return
	}
	q.current.CompareAndSwap(c, c.next)
	if r.isUnanswered() {
		c.closeIdle() // Its other connections are probably dead too.
	}
}
