package redislock

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

var ownerPrefix = func() string {
	hostname, _ := os.Hostname()
	return fmt.Sprintf("%s:%d:", hostname, os.Getpid())
}()

func newSettings(key string, options []Option) (settings, error) {
	owner := ownerPrefix + randomID()
	s := settings{holder: holder{key: key, owner: owner, ttl: 30 * time.Second, followsLimit: true}}
	s.wait, s.keep, s.permits = forever, 10*time.Second, 1
	for _, option := range options {
		option(&s)
	}
	if err := s.addPermits(); err != nil {
		return s, err
	}
	switch {
	case s.ttl < time.Millisecond:
		return s, fmt.Errorf("redislock: TTL must be at least 1ms, not %v (a bare number is nanoseconds)", s.ttl)
	case s.keep < time.Millisecond:
		return s, fmt.Errorf("redislock: Keep must be at least 1ms, not %v (a bare number is nanoseconds)", s.keep)
	case s.wait < 0:
		return s, fmt.Errorf("redislock: Wait must not be negative, but is %v", s.wait)
	case s.minHold != 0 && s.minHold < time.Millisecond, s.minHold > s.ttl:
		return s, fmt.Errorf("redislock: HoldAtLeast must be from 1ms to the TTL of %v, not %v", s.ttl, s.minHold)
	case s.maxHold == 0:
	case s.maxHold < time.Millisecond:
		return s, errors.New("redislock: HoldAtMost must be at least 1ms (a bare number is nanoseconds)")
	case s.maxHold < s.minHold:
		return s, fmt.Errorf("redislock: HoldAtMost must not be below the HoldAtLeast of %v, but is %v", s.minHold, s.maxHold)
	case s.isFixed:
		return s, errors.New("redislock: HoldAtMost is for renewed locks: a Fixed one ends with its TTL")
	default:
		s.maxHold = s.maxHold.Truncate(time.Millisecond)
		s.ttl = min(s.ttl, s.maxHold)
	}
	s.ttl, s.minHold = s.ttl.Truncate(time.Millisecond), s.minHold.Truncate(time.Millisecond)
	return s, nil
}

// addPermits validates the number of permits, and inserts PERMITS after LIMIT in the request's arguments. A request for
// one permit omits the option, because that is the server's default.
func (s *settings) addPermits() error {
	limitAt := slices.Index(s.mode, "LIMIT")
	switch {
	case s.permits == 1:
		return nil
	case s.permits < 1:
		return fmt.Errorf("redislock: Permits must ask for 1 or more permits, not %d", s.permits)
	case limitAt < 0:
		return fmt.Errorf("redislock: Permits(%d) needs a Limit: only a semaphore has several permits", s.permits)
	case s.permits > s.limit:
		return fmt.Errorf("redislock: Permits must not exceed the Limit of %d permits, but is %d", s.limit, s.permits)
	}
	s.mode = slices.Insert(s.mode, limitAt+2, "PERMITS", any(s.permits))
	return nil
}

// An Option changes how Acquire asks for a lock.
type Option func(*settings)

// TTL sets the length of the lease. The lease is renewed until the release, so the TTL is the longest time for which a
// crashed holder blocks others. The default is 30 seconds. Unless the lock is [Fixed], that default is lowered to the
// longest lease that the server allows.
func TTL(ttl time.Duration) Option {
	return func(s *settings) { s.ttl, s.followsLimit = ttl, false }
}

// Fixed turns renewal off: the lock is lost after its TTL, unless [Lock.Extend] is called.
func Fixed() Option {
	return func(s *settings) { s.isFixed, s.followsLimit = true, false }
}

// HoldAtLeast keeps the lock taken for this long after the grant, even if it is released sooner or the process crashes.
// It must not exceed the TTL.
func HoldAtLeast(hold time.Duration) Option {
	return func(s *settings) { s.minHold = hold }
}

// HoldAtMost ends the lock this long after the grant, even if the work or the process hangs. The lock is renewed until
// that time, and then counts as lost. Neither [Lock.Extend] nor [Lock.Reenter] moves the limit. Such a lock cannot be
// [Fixed] or exported.
func HoldAtMost(hold time.Duration) Option {
	// A maxHold of zero means "no limit". Store at least a nanosecond, so that newSettings rejects HoldAtMost(0).
	return func(s *settings) { s.maxHold = min(max(hold, time.Nanosecond), maxTime) }
}

// Wait limits how long Acquire waits for the lock. By default it waits for ever. With Wait(0), Acquire fails at once if
// the lock is busy.
func Wait(wait time.Duration) Option {
	return func(s *settings) { s.wait = wait }
}

// FailoverTimeout sets how long Acquire keeps retrying after the [Wait] time is over if the server does not answer, as
// during a failover or a stall. The default and minimum is one second. If this option is set, [Lock.Release] also
// blocks for at most this long, and then continues in the background. And a call that does not wait then retries in
// the server's quiet time too, and fails with the server's error instead of [ErrBusy].
func FailoverTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.failoverTimeout = min(max(timeout, grace), maxTime/2) }
}

// Keep sets how long the server keeps a waiter's place in the queue after the waiter's last request. The package
// refreshes the place while the process is alive. The default is 10 seconds.
func Keep(keep time.Duration) Option {
	return func(s *settings) { s.keep = keep }
}

// Owner sets the holder's name, which operators see when they inspect the lock. The default consists of the host name,
// the process id and a random number that is new for each call. The server can detect a deadlock between goroutines
// only if each of them uses one owner for all its locks.
//
// A restarted or second process that waits under the holder's name gets [ErrDeadlock] while that lease lasts, so add a
// random suffix.
func Owner(owner string) Option {
	return func(s *settings) { s.owner = owner }
}

// Shared acquires a read lock, which several readers can hold at once. Writers omit this option.
func Shared() Option {
	return func(s *settings) { s.mode = append(s.mode, "SHARED") }
}

// Limit makes the lock a semaphore with n permits. Each holder takes one permit, unless it uses [Permits]. All users of
// a key should pass the same limit.
func Limit(n int) Option {
	return func(s *settings) { s.mode, s.limit = append(s.mode, "LIMIT", n), n }
}

// Permits takes n permits of a semaphore at once, all or none, under one token and lease. The default is 1. More than
// one permit needs a [Limit] of at least n. The server allows up to 1,000.
func Permits(n int) Option {
	return func(s *settings) { s.permits = n }
}
