package redislock

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"time"
)

// handleFormat matches a handle, whose format is the same in all client packages. The fields are: server or quorum,
// renewed or fixed, key, owner, token, TTL, remaining minimum hold, and term.cap.
var handleFormat = regexp.MustCompile(`^lock1\.([sq])\.([rf])\.([0-9a-f]*)\.([0-9a-f]+)\.(\d+)\.(\d+)\.(\d+)\.(\d+)$`)

var errMalformedHandle = errors.New("redislock: the handle is malformed")

// Export turns the lock into a string, the handle, which any process can pass to [Locks.Resume] to take the lock over.
// The lease is not renewed between the two calls.
//
// This Lock then counts as released: its context ends, and Release does nothing. A lock that is re-entered or has
// [HoldAtMost] cannot be exported.
func (l *Lock) Export(ctx context.Context) (string, error) {
	if !l.Held() {
		return "", ErrLost
	}
	if l.lease.term.maxHold > 0 {
		return "", fmt.Errorf("redislock: %w: a lock with HoldAtMost cannot be exported", errors.ErrUnsupported)
	}
	l.reporter.beginCall()
	defer l.reporter.endCall(ctx)
	t, err := l.lease.export(ctx)
	if err != nil {
		return "", err
	}
	return formatHandle(t, l.lease.session.isQuorum()), nil
}

// Resume takes over a lock from a handle that [Lock.Export] returned, and restarts its lease. It returns [ErrLost] if
// the lock has expired or was released. As with Acquire, the lock's context ends when ctx ends.
//
// Resume each handle only once. Two processes that resume the same handle both believe that they hold the lock.
func (l *Locks) Resume(ctx context.Context, handle string) (*Lock, error) {
	l.mu.Lock()
	isClosed := l.isClosed
	l.mu.Unlock()
	t, isQuorum, err := parseHandle(handle)
	switch {
	case err != nil:
		return nil, err
	case isQuorum && !l.session.isQuorum():
		return nil, errors.New("redislock: the handle is for a quorum")
	case !isQuorum && l.session.isQuorum():
		return nil, errors.New("redislock: the handle is not for a quorum")
	}
	began := time.Now()
	if isClosed {
		err = ErrClosed
	} else {
		err = l.session.restart(ctx, &t, callTimeout)
	}
	if err != nil {
		l.reportFailure(ctx, t.key, began, err)
		return nil, err
	}
	lock := newLock(ctx, l, t)
	lock.reportGrant(ctx, began)
	return lock, nil
}

func formatHandle(t term, isQuorum bool) string {
	where, lease := "s", "r"
	if isQuorum {
		where = "q"
	}
	if t.isFixed {
		lease = "f"
	}
	return fmt.Sprintf("lock1.%s.%s.%x.%x.%d.%d.%d.%d", where, lease, t.key, t.owner, t.token,
		t.ttl.Milliseconds(), t.minHold.Milliseconds(), t.cap.Milliseconds())
}

func parseHandle(handle string) (t term, isQuorum bool, err error) {
	fields := handleFormat.FindStringSubmatch(handle)
	if fields == nil {
		return t, false, errMalformedHandle
	}
	key, keyErr := hex.DecodeString(fields[3])
	owner, ownerErr := hex.DecodeString(fields[4])
	token, ttl, hold, limit := parseNumber(fields[5]), parseNumber(fields[6]), parseNumber(fields[7]), parseNumber(fields[8])
	if keyErr != nil || ownerErr != nil || token < 1 || ttl < 1 || hold < 0 || hold > ttl || limit < 0 {
		return t, false, errMalformedHandle
	}
	h := holder{
		key:     string(key),
		owner:   string(owner),
		ttl:     milliseconds(ttl),
		isFixed: fields[2] == "f",
		minHold: milliseconds(hold),
	}
	return term{holder: h, token: token, cap: milliseconds(limit)}, fields[1] == "q", nil
}
