package redislock

import (
	"context"
	"sync"
	"time"
)

// strandedVotes releases the attempts that ended in NOQUORUM. Their coordinator may have lost the nodes after they
// voted, and then cannot undo the votes. In an outage every attempt ends like that, so only one release is in flight,
// and a failure causes a pause.
type strandedVotes struct {
	send func(context.Context, command) result
	ctx  context.Context

	mu      sync.Mutex
	entries []repeatedRelease // A goroutine works on the first, unless this is empty.
}

// add ignores the attempt if the list is full, since the first attempts of an outage have the votes.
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

// advance removes the first entry, and returns the next. A failure may be due to the key, so that entry goes last.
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
