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

// addPermits checks the number of permits, and puts it after the limit in the request. A request for one permit leaves
// the option out, so that it also works with modules before 0.1.7.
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

// TTL sets the lease. It is renewed until the release, so others wait for this long only after a crash. The default is
// 30 seconds or, unless it is [Fixed], the longest lease that the server allows if that is less.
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

// HoldAtMost ends the lock this long after the grant, even if the work or the process hangs. It is renewed until then,
// and then lost. Neither an extension nor a re-entry moves the limit. Such a lock cannot be [Fixed] or exported.
func HoldAtMost(hold time.Duration) Option {
	// Zero must be refused, and not pass for no limit.
	return func(s *settings) { s.maxHold = min(max(hold, time.Nanosecond), maxTime) }
}

// Wait limits how long to wait for the lock, which is for ever by default. Wait(0) asks once.
func Wait(wait time.Duration) Option {
	return func(s *settings) { s.wait = wait }
}

// FailoverTimeout sets for how long after the wait the last request is repeated while it fails, as during a failover or
// a stall of the server. The default and minimum is one second. If it is set, [Lock.Release] also waits for that long at
// most, and then goes on in the background.
func FailoverTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.failoverTimeout = min(max(timeout, grace), maxTime/2) }
}

// Keep sets for how long the server keeps the place in the queue of a process that is silent, 10
// seconds by default.
func Keep(keep time.Duration) Option {
	return func(s *settings) { s.keep = keep }
}

// Owner names who holds the lock, for operators to read. The default is the host, the process id and a random
// number, new for each call. The server detects deadlocks among goroutines that each use one owner for all their locks.
func Owner(owner string) Option {
	return func(s *settings) { s.owner = owner }
}

// Shared holds the lock together with other readers. Writers leave it out.
func Shared() Option {
	return func(s *settings) { s.mode = append(s.mode, "SHARED") }
}

// Limit sets how many can hold the lock at once, as with a semaphore. Use the same number everywhere.
func Limit(n int) Option {
	return func(s *settings) { s.mode, s.limit = append(s.mode, "LIMIT", n), n }
}

// Permits takes n permits of a semaphore at once, all or none, under one token and lease. The default is 1. More than
// one permit needs a [Limit] of at least n, and module 0.1.7 or later. The server allows up to 1,000.
func Permits(n int) Option {
	return func(s *settings) { s.permits = n }
}
