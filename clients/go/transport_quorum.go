package redislock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// With a silent node, each probe takes the coordinator's whole node timeout. Those of many keys would use up the
// connections.
const probesAtOnce = 2

var errStateUnknown = errors.New("redislock: NOQUORUM too few nodes answered")

// A quorum knows which coordinator is in use, and who waits in this process.
type quorum struct {
	coordinators []*coordinator
	current      atomic.Pointer[coordinator]
	outage       outage
	pace         paceMonitor
	releaser     *releaser
	stranded     *strandedVotes

	mu     sync.Mutex
	queues map[string]*localQueue
}

func newQuorum(dialers []dialer) *quorum {
	q := &quorum{queues: map[string]*localQueue{}}
	for _, dial := range dialers {
		q.coordinators = append(q.coordinators, &coordinator{dial: dial, probes: make(semaphore, probesAtOnce)})
	}
	for i, c := range q.coordinators {
		c.next = q.coordinators[(i+1)%len(dialers)]
	}
	q.current.Store(q.coordinators[0])
	release := func(ctx context.Context, c command) result { return q.send(ctx, releasing, attemptTimeout, 0, c) }
	q.releaser = newReleaser(release)
	q.stranded = &strandedVotes{send: release, ctx: q.releaser.ctx} // Stopping the releaser stops both.
	return q
}

// send waits for room, and makes one attempt on the current coordinator. For a renewal, ttl is that of its lock.
func (q *quorum) send(ctx context.Context, p priority, limit, ttl time.Duration, c command) result {
	limit = min(max(limit, minQuorumTimeout), attemptTimeout)
	stopWatching := func() {}
	if p == renewing {
		stopWatching = q.pace.watch(ttl)
	}
	defer stopWatching()
	for {
		to := q.current.Load()
		leave := to.enter(ctx, p, limit)
		if leave == nil {
			q.observe(ctx, to, result{err: errNoReply})
			return result{err: errNoReply}
		}
		if q.current.Load() != to {
			leave()
			continue
		}
		defer leave()
		stopWatching()
		return q.sendTo(ctx, to, limit, c)
	}
}

// probe inspects a lock through one coordinator. A failure also fails the probes that wait behind it, which would
// otherwise time out one after the other.
func (q *quorum) probe(ctx context.Context, to *coordinator, key string) (Info, error) {
	failures := to.failedProbes.Load()
	if !to.probes.take(ctx) {
		return Info{}, errNoReply
	}
	defer to.probes.give()
	if to.failedProbes.Load() != failures {
		return Info{}, errNoReply
	}
	leave := to.enter(ctx, inspecting, attemptTimeout)
	if leave == nil {
		return Info{}, errNoReply
	}
	defer leave()
	r := q.sendTo(ctx, to, attemptTimeout, command{"LOCK.INFO", key})
	if isTransient(r.err) && ctx.Err() == nil {
		to.failedProbes.Add(1)
	}
	return decodeInfo(key, r)
}

func (q *quorum) sendTo(ctx context.Context, to *coordinator, limit time.Duration, c command) result {
	attempt, cancel := withRunningTimeout(ctx, 0, limit)
	defer cancel()
	r := to.call(attempt, c)
	if c[0] == "LOCK.INFO" && decodeFields(r.value)["state"] == "unknown" {
		r.err = errStateUnknown
	}
	q.observe(ctx, to, r)
	q.pace.observe(r.sent, r.err)
	return r
}

// observe moves on from a coordinator that has failed, unless another request has done so or the caller has left.
func (q *quorum) observe(ctx context.Context, c *coordinator, r result) {
	if r.err == nil || isNil(r.err) {
		q.outage.end()
	}
	if ctx.Err() != nil || !isTransient(r.err) {
		return
	}
	q.current.CompareAndSwap(c, c.next)
	if r.isUnanswered() {
		c.closeIdle() // Its other connections are probably dead too.
	}
}
