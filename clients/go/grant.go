package redislock

import "time"

// A grant is a hold that the server has confirmed, and says when and for how long to renew it.
type grant struct {
	holder
	token       int64
	end         time.Time     // By this process's clock, and no later than on the server.
	due         time.Time     // The next renewal. Zero for a fixed lease that is confirmed up to its target.
	target      time.Time     // When a fixed lease is meant to end.
	cap         time.Duration // The shortest renewal without a reply, or 0. It may still replace a longer lease.
	isUnclaimed bool          // From a grant by message to the first renewal.
}

// confirmedGrant returns the grant of a reply that promised validity.
func confirmedGrant(h holder, token int64, sent time.Time, validity time.Duration) *grant {
	g := &grant{holder: h, token: token}
	g.extend(h.ttl, sent, validity)
	return g
}

// announcedGrant returns the grant of a message, or nil if too little of it is left. first is when the request was
// first sent: no place on any server is older, and the span counts from the place.
func announcedGrant(h holder, first time.Time, n notice, now time.Time) *grant {
	target := n.arrived.Add(h.ttl)
	end := earlier(first.Add(n.span/100*99-3*time.Millisecond), target)
	left := end.Sub(now)
	if left < h.ttl/3*2 {
		return nil
	}
	due := now.Add(min(claimDelay, left/3))
	return &grant{holder: h, token: n.token, end: end, due: due, target: target, isUnclaimed: true}
}

func (g *grant) isRunning() bool { return time.Now().Before(g.end) }

// renewal returns the lease that a renewal asks for.
func (g *grant) renewal(now time.Time) time.Duration {
	if g.isFixed {
		return roundUp(g.target.Sub(now))
	}
	return g.ttl
}

// shorten assumes that a LOCK.RENEW about to be sent takes effect without a reply.
func (g *grant) shorten(now time.Time, length time.Duration) {
	if end := now.Add(length); end.Before(g.end) {
		g.end = end
		if due := now.Add(length / 3); g.due.IsZero() || due.Before(g.due) {
			g.due = due
		}
	}
}

func (g *grant) confirm(sent time.Time, validity time.Duration) {
	validity = g.capped(validity)
	g.end, g.due, g.isUnclaimed = sent.Add(validity), sent.Add(validity/3), false
	if g.isFixed && !g.end.Before(g.target) {
		g.end, g.due = g.target, time.Time{}
	}
}

func (g *grant) extend(ttl time.Duration, sent time.Time, validity time.Duration) {
	g.ttl, g.target = ttl, sent.Add(validity)
	g.confirm(sent, validity)
}

func (g *grant) capped(length time.Duration) time.Duration {
	if g.cap == 0 {
		return length
	}
	return min(g.cap, length)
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
