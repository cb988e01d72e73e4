package redislock

import (
	"context"
	"sync"
	"time"
)

// strandedVotes releases the acquire attempts that failed with NOQUORUM. Some nodes may have granted such an attempt
// before the coordinator lost contact with them, and the coordinator cannot undo those votes. During an outage every
// attempt fails this way, so the releases are sent one at a time, with a pause after each failure.
type strandedVotes struct {
	send func(context.Context, command) result
	ctx  context.Context

	mu      sync.Mutex
	entries []repeatedRelease // While entries is not empty, a goroutine is sending entries[0].
}

// add queues the release of an attempt. If the queue is full, the new attempt is dropped, because the attempts from the
// start of an outage are the ones that reached the nodes.
func (s *strandedVotes) add(h holder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.entries) == maxRepeatedReleases {
		return
	}
	s.entries = append(s.entries, repeatedRelease{h.release(0), time.Now().Add(min(h.ttl, repeatReleasesFor))})
	if len(s.entries) == 1 {
		go s.run(s.entries[0])
	}
}

func (s *strandedVotes) run(entry repeatedRelease) {
	for hasNext := true; hasNext; {
		hasFailed := s.ctx.Err() == nil && time.Now().Before(entry.end) && isTransient(s.send(s.ctx, entry.command).err)
		entry, hasNext = s.advance(hasFailed)
		if hasFailed {
			sleep(s.ctx, minReleasePause, nil)
		}
	}
}

// advance removes the first entry, and returns the next one. A failed entry moves to the end of the queue, so that a
// failure specific to its key does not block the others.
func (s *strandedVotes) advance(hasFailed bool) (next repeatedRelease, hasNext bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasFailed {
		s.entries = append(s.entries, s.entries[0])
	}
	if s.entries = s.entries[1:]; len(s.entries) == 0 {
		s.entries = nil
		return next, false
	}
	return s.entries[0], true
}
