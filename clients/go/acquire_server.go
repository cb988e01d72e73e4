package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

var errSlowLink = errors.New("redislock: the lease expired before the reply arrived: raise TTL")

// An acquisition is the state of one call of Acquire, however many requests that takes.
type acquisition struct {
	settings
	*session
	id        string
	firstSent time.Time // No later than the id first left the process.
	graceEnd  time.Time // Zero until the wait is over.
	listener  *listener
	pauses    backoff
	keyCheck  *time.Timer // Nil until the request is queued.

	joinsQueue bool  // Requests ask for a place.
	isWaiter   bool  // The subscriber counts this acquisition.
	isPending  bool  // The server may have a place or a grant for the id.
	hasFailed  bool  // The last attempt got an error.
	late       *term // A grant that arrived with its renewal due.
	cause      error // The last real error since the server last said that the lock is taken.
}

func newAcquisition(s *session, settings settings) *acquisition {
	return &acquisition{
		settings:   settings,
		session:    s,
		id:         randomID(),
		listener:   newListener(),
		joinsQueue: s.subscriber.isRunning(),
	}
}

func (a *acquisition) run(ctx context.Context) (*term, error) {
	defer a.stopWaiting()
	waiting := ctx
	if a.wait < forever {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, a.wait)
		defer cancel()
	}
	for waiting.Err() == nil {
		if t := a.takeNotice(); t != nil {
			return t, nil
		}
		if t, err := a.attempt(waiting, false); t != nil || err != nil {
			return t, err
		}
	}

	// A direct request can outlast a short wait. That time counts towards the grace.
	waitEnd, _ := waiting.Deadline()
	overrun := min(max(time.Since(waitEnd), 0), directTimeout)
	a.graceEnd = time.Now().Add(a.grace() - overrun)
	leaving, cancel := withRunningTimeout(ctx, 0, a.grace()-overrun)
	defer cancel()
	a.pauses = backoff{}
	for leaving.Err() == nil {
		if t, err := a.attempt(leaving, true); t != nil || err != nil {
			return t, err
		}
	}
	if a.late != nil && a.late.isRunning() {
		return a.late, nil
	}
	return nil, cmp.Or(a.lastCause(), errNoReply)
}

// takeNotice returns the grant in a message, if that makes another request needless.
func (a *acquisition) takeNotice() *term {
	n := a.listener.notice.Swap(nil)
	// An unclaimed grant may end before the minimum hold.
	if n == nil || a.minHold > 0 {
		return nil
	}
	return announcedTerm(a.holder, a.firstSent, *n, time.Now())
}

// attempt sends one request. Without an outcome, it returns two nils when the next request is due.
func (a *acquisition) attempt(ctx context.Context, isLast bool) (*term, error) {
	began := time.Now()
	result := a.send(ctx, isLast)
	reply, err := decodeAcquire(result)
	failedBefore := a.hasFailed
	a.hasFailed = err != nil
	switch {
	case a.ttlLimit.follow(err, &a.holder):
	case isTransient(err):
		a.isPending = a.isPending || !result.sent.IsZero()
		a.cause = lastFailure(a.cause, err)
		a.transport.diagnose(a.key)
		// One broken connection is no outage. The pause gives the diagnosis time.
		if sleep(ctx, a.pauses.next(), a.listener.wakeUp) && !isLast && (failedBefore || err == errNoReply) {
			a.transport.outageOf(a.key).report(ctx, began, cmp.Or(a.transport.cause(a.key), err))
		}
	case err != nil:
		return nil, err
	case reply.kind == granted:
		a.isPending = true
		return a.accept(ctx, confirmedTerm(a.holder, reply.token, result.sent, a.ttl).limited(time.Now()), isLast)
	case isLast:
		a.isPending = a.isPending && a.wait == 0 // A try's unanswered request may still arrive.
		if errorCode(result.err) == "QUIET" {
			a.logQuiet(ctx, result.err)
		}
		if reply.kind == ended && errors.Is(a.cause, errSlowLink) {
			return nil, a.cause
		}
		return nil, ErrBusy
	case reply.kind == ended:
		a.startOver(ctx)
	default:
		a.isPending = a.isPending || reply.kind == queued
		a.awaitTurn(ctx, reply.kind)
	}
	return nil, nil
}

// logQuiet tells why a try for a free lock fails: each time for a scheduled job, and otherwise once.
func (a *acquisition) logQuiet(ctx context.Context, cause error) {
	if !a.hasLoggedQuiet.Swap(true) || a.minHold > 0 || a.failoverTimeout > 0 {
		slog.WarnContext(ctx, fmt.Sprintf("redislock: lock %q is free but was not granted: %v", a.key, cause))
	}
}

func (a *acquisition) send(ctx context.Context, isLast bool) result {
	var queue []any
	priority := acquiring
	switch {
	case isLast:
		if a.wait > 0 { // A try has no place, and with QUEUE 0 a quiet server would answer like a busy one.
			queue = leaveQueue
		}
		if a.isPending {
			priority = releasing
		}
	case a.joinsQueue || a.isPending:
		a.joinsQueue = true
		a.subscriber.listen(a.id, a.listener)
		queue = joinQueue(a.keep, a.subscriber.notifyChannel())
	}
	if a.firstSent.IsZero() {
		a.firstSent = time.Now()
	}
	c := a.acquire(a.id, a.mode, queue)
	if isLast && time.Until(a.graceEnd) <= directTimeout { // A direct request ignores ctx, and could outlast the grace.
		return a.transport.send(ctx, priority, c)
	}
	switch direct, isAnswered := a.sendDirect(c); {
	case isAnswered:
		return direct
	case !direct.sent.IsZero():
		a.isPending = true
	}
	return a.transport.send(ctx, priority, c)
}

func (a *acquisition) awaitTurn(ctx context.Context, kind replyKind) {
	a.cause, a.late = nil, nil
	if !a.isWaiter {
		a.isWaiter = true
		a.subscriber.addWaiter()
	}
	switch {
	case kind == queued:
		a.scheduleKeyCheck(ctx)
		a.pauses = backoff{}
		sleep(ctx, a.pollInterval(), a.listener.wakeUp)
	case a.joinsQueue:
		sleep(ctx, a.pauses.next(), a.listener.wakeUp)
	}
	a.joinsQueue = true
}

// scheduleKeyCheck schedules one check per acquisition. The check ends with ctx, the context of the wait.
func (a *acquisition) scheduleKeyCheck(ctx context.Context) {
	if a.keyCheck == nil && a.wait > keyCheckDelay {
		a.keyCheck = time.AfterFunc(keyCheckDelay, func() { a.keyChecker.check(ctx, a.key) })
	}
}

func (a *acquisition) pollInterval() time.Duration {
	if a.subscriber.isPolling.Load() {
		return max(min(a.keep, a.ttl)/3, minBackoff)
	}
	return a.keep / 3
}

// accept returns a grant if enough of its lease is left. The same request starts a lease anew, but on a slow link
// every reply is late, so that is tried once.
func (a *acquisition) accept(ctx context.Context, t *term, isLast bool) (*term, error) {
	if time.Until(t.end) > a.ttl/3*2 || a.late != nil && t.isRunning() {
		return t, nil
	}
	a.cause = withTTL(errSlowLink, a.ttl)
	switch {
	case a.late == nil:
		a.late = t
	case isLast:
		return nil, a.cause
	case a.giveUp(ctx, t.release(t.token)).err == nil:
		a.startOver(ctx)
	}
	return nil, nil
}

// startOver takes a new id, since the grant of the old one is gone.
func (a *acquisition) startOver(ctx context.Context) {
	a.subscriber.forget(a.id)
	a.id, a.isPending, a.late = randomID(), false, nil
	a.firstSent, a.listener = time.Time{}, newListener()
	sleep(ctx, a.pauses.next(), nil)
}

func (a *acquisition) stopWaiting() {
	a.subscriber.forget(a.id)
	if a.isWaiter {
		a.subscriber.removeWaiter()
	}
	if a.keyCheck != nil {
		a.keyCheck.Stop()
	}
}

func (a *acquisition) lastCause() error { return lastFailure(a.transport.cause(a.key), a.cause) }

// giveUp repeats a release after transient errors, until ctx ends.
func (a *acquisition) giveUp(ctx context.Context, c command) result {
	last, _ := a.retry(ctx, releasing, maxTime, func() command { return c })
	return last
}

// withdraw gives up the place or the grant. It retries for as long as the two can last.
func (a *acquisition) withdraw(ctx context.Context, done func()) {
	if !a.isPending {
		done()
		return
	}
	send := func(c command, then func(result)) {
		r := retry{route: a.route, priority: releasing, limit: min(a.keep, maxTime/2) + min(a.ttl, maxTime/2)}
		r.pauses = a.backoff()
		r.build = func() command { return c }
		r.start(context.WithoutCancel(ctx), func(last result, _ bool) { then(last) })
	}
	send(a.acquire(a.id, a.mode, leaveQueue), func(last result) {
		if reply, _ := decodeAcquire(last); reply.kind == granted {
			send(a.release(reply.token), func(result) { done() })
		} else {
			done()
		}
	})
}
