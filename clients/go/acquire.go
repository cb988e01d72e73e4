package redislock

import (
	"context"
	"time"
)

// settings holds the options of one acquisition.
type settings struct {
	holder
	wait, keep      time.Duration
	failoverTimeout time.Duration // The option FailoverTimeout, or zero if it is not set.
	mode            []any         // The arguments SHARED, LIMIT and PERMITS of LOCK.ACQUIRE. Nil for an exclusive lock.
	limit, permits  int           // The values of the options Limit and Permits. The limit is zero if it is not set.
}

// grace returns how long a failing request is still retried after the time to wait for the lock is over.
func (s settings) grace() time.Duration { return max(s.failoverTimeout, grace) }

// An acquirer carries out one call of Acquire, either on a single server or on a quorum.
type acquirer interface {
	// run blocks until the lock is granted or refused, ctx ends, or both the waiting time and the grace period have
	// passed.
	run(ctx context.Context) (*term, error)
	// withdraw removes this acquisition's queue entry or grant from the server in the background, and then calls done.
	// It must be called after run, unless the lock is handed to the application.
	withdraw(ctx context.Context, done func())
	lastCause() error
}

func (s *session) newAcquirer(settings settings) acquirer {
	settings.ttl = s.ttlLimit.firstTTL(settings.holder)
	if s.isQuorum() {
		return &quorumAcquisition{settings: settings, session: s}
	}
	return newAcquisition(s, settings)
}
