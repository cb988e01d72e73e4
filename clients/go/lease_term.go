package redislock

import "time"

// A term holds the timing of a granted lock: when its lease ends, when the next renewal is due, and what length to
// request.
type term struct {
	holder
	token int64
	end   time.Time // When the lease ends by the local clock. It ends no earlier on the server.
	// due is the time of the next renewal. It is zero if no renewal will follow, because the lease already reaches
	// target (with Fixed) or maxHoldDeadline.
	due    time.Time
	target time.Time // When the lease is meant to end if the lock is Fixed.
	// cap is the shortest length requested by a renewal that got no reply, or 0. That request may still reach the
	// server and overwrite a longer lease, so no lease is trusted for longer than cap.
	cap time.Duration
	// isUnclaimed is true for a grant that came in a notification, until its first renewal confirms it.
	isUnclaimed bool

	maxHoldDeadline time.Time // When HoldAtMost ends the lock, or zero without that option. It is set only once.
}

// confirmedTerm returns the term for a grant that came in a reply. The lease lasts for validity, counted from when the
// request was sent.
func confirmedTerm(h holder, token int64, sent time.Time, validity time.Duration) *term {
	t := &term{holder: h, token: token}
	t.extend(h.ttl, sent, validity)
	return t
}

// announcedTerm returns the term for a grant that came in a notification, or nil if less than two thirds of the TTL are
// left. The server measures n.span from when the request joined its queue. That cannot be earlier than first, the time
// when the request was first sent, so first + span is a safe end. A margin allows for clock drift.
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

// limited sets the deadline for HoldAtMost, if that option is used, counting from the arrival of the grant. It returns
// t.
func (t *term) limited(arrived time.Time) *term {
	if t.maxHold > 0 {
		t.maxHoldDeadline = arrived.Add(t.maxHold)
		t.stopAtLimit()
	}
	return t
}

// isLast reports whether the lock has a maximum hold and will not be renewed again. An Extend to an earlier end makes
// renewals resume.
func (t *term) isLast() bool { return !t.maxHoldDeadline.IsZero() && t.due.IsZero() }

// makeLast stops the renewals after a quorum was asked for all the time up to maxHoldDeadline. A quorum always confirms
// slightly less than requested, so further renewals would approach the deadline without reaching it.
func (t *term) makeLast() { t.due = time.Time{} }

// endsAtLimit reports whether an expiry that is noticed now is due to HoldAtMost, rather than to failed renewals.
func (t *term) endsAtLimit(now time.Time) bool { return t.isLast() || t.rest(now) == 0 }

func (t *term) stopAtLimit() {
	if !t.maxHoldDeadline.IsZero() && !t.end.Before(t.maxHoldDeadline) && !t.isUnclaimed {
		t.end, t.due = t.maxHoldDeadline, time.Time{}
	}
}

// rest returns the time left until maxHoldDeadline, which is the longest lease that a renewal may request.
func (t *term) rest(now time.Time) time.Duration {
	if t.maxHoldDeadline.IsZero() {
		return forever
	}
	return roundUp(t.maxHoldDeadline.Sub(now))
}

func (t *term) isRunning() bool { return time.Now().Before(t.end) }

// renewal returns the lease length that a scheduled renewal requests, before it is cut to the maximum hold.
func (t *term) renewal(now time.Time) time.Duration {
	if t.isFixed {
		return roundUp(t.target.Sub(now))
	}
	return t.ttl
}

// shorten is called before a LOCK.RENEW for length is sent. If that request would shorten the lease, t.end is set to
// the earlier time at once, because the request may take effect even if its reply is lost.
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

// roundUp rounds d up to whole milliseconds. It returns 0 if d is negative.
func roundUp(d time.Duration) time.Duration {
	return (min(max(d, 0), maxTime) + time.Millisecond - 1).Truncate(time.Millisecond)
}
