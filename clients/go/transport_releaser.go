package redislock

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// Releases are repeated for this long, because TCP retransmissions can deliver a request long after a partition
	// ends.
	repeatReleasesFor    = 2 * time.Minute
	maxRepeatedReleases  = 1024
	releasesInFlight     = 8
	minReleasePause      = 500 * time.Millisecond
	releasePausePerEntry = 2 * time.Millisecond
)

// A releaser keeps resending the releases of acquire attempts that got no reply. After a network partition, a
// coordinator may still grant such an attempt before it notices that the connection is closed. So even a release that
// got a reply has to be repeated.
type releaser struct {
	send func(context.Context, command) result
	ctx  context.Context
	stop context.CancelFunc

	mu sync.Mutex
	// entries is ordered from oldest to newest. While it is not empty, runRound is scheduled or running.
	entries []repeatedRelease
}

type repeatedRelease struct {
	command command
	end     time.Time
}

func newReleaser(send func(context.Context, command) result) *releaser {
	ctx, stop := context.WithCancel(context.Background())
	return &releaser{send: send, ctx: ctx, stop: stop}
}

// add starts to repeat a release command. The command's owner must be unique to one attempt, or a repetition could
// release a lock that was acquired later.
func (r *releaser) add(release command) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == maxRepeatedReleases {
		r.entries = slices.Delete(r.entries, 0, 1)
	}
	r.entries = append(r.entries, repeatedRelease{release, time.Now().Add(repeatReleasesFor)})
	if len(r.entries) == 1 {
		r.scheduleRound()
	}
}

// scheduleRound schedules runRound after a pause that grows with the number of entries. The caller must hold r.mu.
func (r *releaser) scheduleRound() {
	time.AfterFunc(max(minReleasePause, time.Duration(len(r.entries))*releasePausePerEntry), r.runRound)
}

func (r *releaser) runRound() {
	r.mu.Lock()
	entries := slices.Clone(r.entries)
	r.mu.Unlock()

	r.sendAll(entries)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = slices.DeleteFunc(r.entries, r.hasEnded)
	if len(r.entries) > 0 {
		r.scheduleRound()
	}
}

func (r *releaser) sendAll(entries []repeatedRelease) {
	slots := make(semaphore, releasesInFlight)
	var pending sync.WaitGroup
	for _, entry := range entries {
		if !slots.take(r.ctx) {
			break
		}
		pending.Go(func() {
			defer slots.give()
			if !r.hasEnded(entry) {
				r.send(r.ctx, entry.command)
			}
		})
	}
	pending.Wait()
}

func (r *releaser) hasEnded(entry repeatedRelease) bool {
	return r.ctx.Err() != nil || !time.Now().Before(entry.end)
}
