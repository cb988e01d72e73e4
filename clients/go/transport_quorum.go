package redislock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// probesAtOnce limits the concurrent probes per coordinator. If a node is unresponsive, each probe lasts for the
// coordinator's whole node timeout, so the probes for many keys could otherwise occupy all connections.
const probesAtOnce = 2

var errStateUnknown = errors.New("redislock: NOQUORUM too few nodes answered")

// A quorum sends requests to the current coordinator, and switches to the next one after a failure. It also has the
// local queues of this process's waiters.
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
	// stranded shares the releaser's context, so stopping the releaser stops both.
	q.stranded = &strandedVotes{send: release, ctx: q.releaser.ctx}
	return q
}

// send waits for a free connection to the current coordinator, and sends the command once, with limit as its timeout.
// ttl is used only for renewals, to warn if they wait too long.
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

// probe inspects a lock through the given coordinator. If a probe fails, the probes queued behind it fail at once,
// rather than timing out one after the other.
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

// observe switches to the next coordinator if the result r from c is a transient failure. It does not switch if another
// request has already done so, or if the caller has cancelled ctx.
func (q *quorum) observe(ctx context.Context, c *coordinator, r result) {
	if r.err == nil || isNil(r.err) {
		q.outage.end()
	}
	if ctx.Err() != nil || !isTransient(r.err) {
		return
	}
	q.current.CompareAndSwap(c, c.next)
	if r.isUnanswered() {
		c.closeIdle() // The other connections to this coordinator are probably dead too.
	}
}
