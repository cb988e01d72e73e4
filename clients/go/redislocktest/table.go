package redislocktest

import (
	"slices"
	"time"
)

// A request is a parsed LOCK.ACQUIRE. While it waits, it is also the entry in the lock's queue.
type request struct {
	key, owner, id, channel string
	ttl, keep               time.Duration // If keep is 0, the request does not join the queue.
	isShared                bool
	limit                   int64 // The semaphore's limit, or zero if there is none.
	permits                 int64 // The number of permits that the request takes.
	isLast                  bool  // Whether the request has QUEUE 0, which removes it from the queue.
	expires                 time.Time
}

// A hold is a request that was granted. If its expires field is zero, the hold never expires.
type hold struct {
	request
	token       int64
	onRevoke    []func()
	afterRevoke []func() // Run after onRevoke, without the server's mutex.
}

// A lock has the holders and waiters of one key. It is removed from the table when it has no holder.
type lock struct {
	holds []*hold
	queue []*request
}

func (l *lock) holdOf(owner string) *hold {
	if i := slices.IndexFunc(l.holds, func(h *hold) bool { return h.owner == owner }); i >= 0 {
		return l.holds[i]
	}
	return nil
}

func (l *lock) admits(r *request) bool {
	return len(l.holds) == 0 ||
		r.isShared && l.holds[0].isShared && l.holdOf(r.owner) == nil && (r.limit == 0 || l.permitsInUse()+r.permits <= r.limit)
}

func (l *lock) permitsInUse() (sum int64) {
	for _, h := range l.holds {
		sum += h.permits
	}
	return sum
}

// placesOf counts the requests of an owner in the queue.
func (l *lock) placesOf(owner string) (count int) {
	for _, waiter := range l.queue {
		if waiter.owner == owner {
			count++
		}
	}
	return count
}

// needsAllHolders reports whether a queued or new request has to wait until every current holder has released the lock.
// Only such requests count in deadlock detection. As on the real server, a wait for a semaphore's permit does not
// count, because any holder's release may end it.
func (l *lock) needsAllHolders(r *request) bool {
	ahead := l.queue
	if place := slices.Index(l.queue, r); place >= 0 {
		ahead = l.queue[:place]
	}
	return !r.isShared || !l.holds[0].isShared || slices.ContainsFunc(ahead, func(r *request) bool { return !r.isShared })
}

// maxPlaces is how many requests of one owner the server lets wait for a lock.
const maxPlaces = 100

type outcome int

const (
	granted outcome = iota
	queued
	busy
	ended
	deadlock
	queueFull
)

// A table implements the rules of locking for all keys. It never reads the clock, but gets the current time through
// advance.
type table struct {
	publish    func(channel, message string)
	now        time.Time
	nextExpiry time.Time // No hold or queue entry expires before this time. Zero if nothing will expire.
	lastToken  int64
	locks      map[string]*lock
	holds      map[int64]*hold // All current holds, by token.
	contended  map[*lock]bool  // The locks that have waiters.
	withdrawn  map[string]bool // The ids of withdrawn requests, kept because a withdrawal can arrive before its request.
}

func newTable(publish func(channel, message string)) *table {
	return &table{
		publish: publish,
		locks:   map[string]*lock{}, holds: map[int64]*hold{}, contended: map[*lock]bool{}, withdrawn: map[string]bool{},
	}
}

func (t *table) hasWaiters() bool { return len(t.contended) > 0 }

// advance sets the table's time, and removes the holds and queue entries that have expired.
func (t *table) advance(now time.Time) {
	if t.now = now; t.nextExpiry.IsZero() || now.Before(t.nextExpiry) {
		return
	}
	t.nextExpiry = time.Time{}
	for key, l := range t.locks {
		l.queue = slices.DeleteFunc(l.queue, t.hasExpired)
		t.endHolds(key, func(h *hold) bool { return t.hasExpired(&h.request) })
	}
}

// hasExpired reports whether r has expired. If r expires in the future, hasExpired also updates t.nextExpiry.
func (t *table) hasExpired(r *request) bool {
	if r.expires.After(t.now) {
		t.expireAfter(&r.expires, r.expires.Sub(t.now))
		return false
	}
	return !r.expires.IsZero()
}

func (t *table) expireAfter(expires *time.Time, length time.Duration) {
	if *expires = t.now.Add(length); t.nextExpiry.IsZero() || expires.Before(t.nextExpiry) {
		t.nextExpiry = *expires
	}
}

func (t *table) acquire(r *request) (token int64, _ outcome) {
	if t.locks[r.key] == nil {
		t.locks[r.key] = &lock{}
	}
	l := t.locks[r.key]
	defer t.serve(r.key)
	wasWithdrawn := t.withdrawn[r.id]
	if r.isLast {
		t.withdrawn[r.id] = true
	}
	h := l.holdOf(r.owner)
	place := slices.IndexFunc(l.queue, func(waiter *request) bool { return waiter.id == r.id })
	switch {
	case h != nil && h.id == r.id:
	case wasWithdrawn:
		return 0, ended
	case len(l.queue) == 0 && l.admits(r):
		h = t.grant(l, r)
	case place >= 0 && r.isLast:
		l.queue = slices.Delete(l.queue, place, place+1)
		return 0, busy
	case r.keep == 0:
		return 0, busy
	case place >= 0:
		t.expireAfter(&l.queue[place].expires, r.keep)
		return 0, queued
	case h != nil, t.waitsFor(r, r.owner, map[*lock]bool{}):
		return 0, deadlock
	case l.placesOf(r.owner) >= maxPlaces:
		return 0, queueFull
	default:
		t.expireAfter(&r.expires, r.keep)
		l.queue = append(l.queue, r)
		return 0, queued
	}
	t.expireAfter(&h.expires, r.ttl)
	return h.token, granted
}

// waitsFor reports whether r would wait for a lock that owner holds, either directly or through a chain of holders that
// are waiting themselves.
func (t *table) waitsFor(r *request, owner string, seen map[*lock]bool) bool {
	l := t.locks[r.key]
	if seen[l] || !l.needsAllHolders(r) {
		return false
	}
	seen[l] = true
	if l.holdOf(owner) != nil {
		return true
	}
	for other := range t.contended {
		for _, waiter := range other.queue {
			if l.holdOf(waiter.owner) != nil && t.waitsFor(waiter, owner, seen) {
				return true
			}
		}
	}
	return false
}

func (t *table) occupy(key string) bool {
	if t.locks[key] != nil {
		return false
	}
	t.locks[key] = &lock{}
	t.grant(t.locks[key], &request{key: key, owner: "somebody else"})
	return true
}

func (t *table) revoke(key string) bool {
	if t.locks[key] == nil {
		return false
	}
	for _, h := range t.locks[key].holds {
		for _, tell := range h.onRevoke {
			tell()
		}
	}
	t.endHolds(key, func(*hold) bool { return true })
	return true
}

func (t *table) release(h *hold) { t.endHolds(h.key, func(other *hold) bool { return other == h }) }

func (t *table) grant(l *lock, r *request) *hold {
	t.lastToken++
	h := &hold{request: *r, token: t.lastToken}
	l.holds, t.holds[h.token] = append(l.holds, h), h
	return h
}

func (t *table) endHolds(key string, ends func(*hold) bool) {
	l := t.locks[key]
	l.holds = slices.DeleteFunc(l.holds, func(h *hold) bool {
		if ends(h) {
			delete(t.holds, h.token)
		}
		return t.holds[h.token] == nil
	})
	t.serve(key)
}

// serve grants the lock to the waiters at the front of the queue, as far as it is available, and notifies them. Such a
// grant keeps the expiry of its queue entry until the waiter repeats its request.
func (t *table) serve(key string) {
	l := t.locks[key]
	for ; len(l.queue) > 0 && l.admits(l.queue[0]); l.queue = l.queue[1:] {
		h := t.grant(l, l.queue[0])
		t.publish(h.channel, h.id)
	}
	if t.contended[l] = true; len(l.queue) == 0 {
		delete(t.contended, l)
	}
	if len(l.holds) == 0 {
		delete(t.locks, key)
	}
}
