package redislock

import (
	"context"
	"time"
)

// settings are the options of one lock.
type settings struct {
	holder
	wait, keep      time.Duration
	failoverTimeout time.Duration // Zero if it is not set.
	mode            []any         // The arguments that share the lock.
	limit, permits  int           // The values of the options Limit and Permits. The limit is zero if it is not set.
}

// grace returns for how long a failing request is repeated after the wait.
func (s settings) grace() time.Duration { return max(s.failoverTimeout, grace) }

// An acquirer carries out one call of Acquire.
type acquirer interface {
	// run returns when there is an outcome, ctx ends, or the wait and the grace are over.
	run(ctx context.Context) (*term, error)
	// withdraw must follow, unless the caller takes a grant. It goes on in the background, and then calls done.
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
