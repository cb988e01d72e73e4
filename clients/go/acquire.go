package redislock

import (
	"context"
	"time"
)

// settings are the options of one lock.
type settings struct {
	holder
	wait, keep time.Duration
	mode       []any // The arguments that share the lock.
}

// An acquirer carries out one call of Acquire.
type acquirer interface {
	// run returns when there is an outcome, ctx ends, or the wait and the grace are over.
	run(ctx context.Context) (*term, error)
	// withdraw must follow, unless the caller takes a grant.
	withdraw(ctx context.Context)
	lastCause() error
}

func (s *session) newAcquirer(settings settings) acquirer {
	if s.isQuorum() {
		return &quorumAcquisition{settings: settings, route: s.route}
	}
	return newAcquisition(s, settings)
}
