package redislock

import "time"

// A term says when the lease of a grant ends, and when and for how long to renew it.
type term struct {
	holder
	token       int64
	end         time.Time     // By this process's clock, and no later than on the server.
	due         time.Time     // The next renewal. Zero for a fixed lease that has reached its target, and for the last lease.
	target      time.Time     // When a fixed lease is meant to end.
	cap         time.Duration // The shortest renewal without a reply, or 0. It may still replace a longer lease.
	isUnclaimed bool          // From a grant by message to the first renewal.

	maxHoldDeadline time.Time // The end of the maximum hold, or zero. It never moves.
}

// confirmedTerm returns the term of a reply that promised validity.
func confirmedTerm(h holder, token int64, sent time.Time, validity time.Duration) *term {
	t := &term{holder: h, token: token}
	t.extend(h.ttl, sent, validity)
	return t
}

// announcedTerm returns the term of a message, or nil if too little of it is left. first is when the request was
// first sent: no place on any server is older, and the span counts from the place.
func announcedTerm(h holder, first time.Time, n notice, now time.Time) *term {
	target := n.arrived.Add(h.ttl)
	end := earlier(first.Add(n.span/100*99-3*time.Millisecond), target)
	left := end.Sub(now)
	if left < h.ttl/3*2 {
		return nil
	}
	due := now.Add(min(claimDelay, left/3))
	t := &term{holder: h, token: n.token, end: end, due: due, target: target, isUnclaimed: true}
	return t.limited(n.arrived)
}

// limited starts the maximum hold, if there is one, at the arrival of a reply or message.
func (t *term) limited(arrived time.Time) *term {
	if t.maxHold > 0 {
		t.maxHoldDeadline = arrived.Add(t.maxHold)
		t.stopAtLimit()
	}
	return t
}

// isLast reports whether this is the last lease of a maximum hold. A shorter extension ends that.
func (t *term) isLast() bool { return !t.maxHoldDeadline.IsZero() && t.due.IsZero() }

// makeLast is for a quorum that was asked for the whole rest. It confirms less, so its leases would approach the
// deadline for ever.
func (t *term) makeLast() { t.due = time.Time{} }

// endsAtLimit reports whether the maximum hold is to blame if the lease is found to be over now.
func (t *term) endsAtLimit(now time.Time) bool { return t.isLast() || t.rest(now) == 0 }

func (t *term) stopAtLimit() {
	if !t.maxHoldDeadline.IsZero() && !t.end.Before(t.maxHoldDeadline) && !t.isUnclaimed {
		t.end, t.due = t.maxHoldDeadline, time.Time{}
	}
}

// rest returns the longest lease that may be asked for.
func (t *term) rest(now time.Time) time.Duration {
	if t.maxHoldDeadline.IsZero() {
		return forever
	}
	return roundUp(t.maxHoldDeadline.Sub(now))
}

func (t *term) isRunning() bool { return time.Now().Before(t.end) }

// renewal returns the lease that a renewal asks for, apart from the limit.
func (t *term) renewal(now time.Time) time.Duration {
	if t.isFixed {
		return roundUp(t.target.Sub(now))
	}
	return t.ttl
}

// shorten assumes that a LOCK.RENEW about to be sent takes effect without a reply.
func (t *term) shorten(now time.Time, length time.Duration) {
	if end := now.Add(length); end.Before(t.end) {
		t.end = end
		if due := now.Add(length / 3); t.due.IsZero() || due.Before(t.due) {
			t.due = due
		}
	}
}

func (t *term) confirm(sent time.Time, validity time.Duration) {
	validity = t.capped(validity)
	t.end, t.due, t.isUnclaimed = sent.Add(validity), sent.Add(validity/3), false
	if t.isFixed && !t.end.Before(t.target) {
		t.end, t.due = t.target, time.Time{}
	}
	t.stopAtLimit()
}

func (t *term) extend(ttl time.Duration, sent time.Time, validity time.Duration) {
	t.ttl, t.target = ttl, sent.Add(validity)
	t.confirm(sent, validity)
}

func (t *term) capped(length time.Duration) time.Duration {
	if t.cap == 0 {
		return length
	}
	return min(t.cap, length)
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// roundUp returns whole milliseconds, and 0 for a time that has passed.
func roundUp(d time.Duration) time.Duration {
	return (min(max(d, 0), maxTime) + time.Millisecond - 1).Truncate(time.Millisecond)
}
