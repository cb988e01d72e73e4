package redislock

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func abandonOwners(q *quorum, from, to int) (releases []string) {
	for owner := from; owner < to; owner++ {
		h := holder{key: "k", owner: fmt.Sprintf("%04d", owner)}
		q.releaser.add(h.release(0))
		releases = append(releases, "LOCK.QRELEASE k "+h.owner)
	}
	return releases
}

// serveReleases answers all pending requests once per millisecond, for the given duration. It returns the requests,
// sorted, and the largest number that were pending at once.
func serveReleases(server *scriptedServer, duration time.Duration) (requests []string, mostInFlight int) {
	for range duration.Milliseconds() {
		time.Sleep(time.Millisecond)
		synctest.Wait()
		var pending []*scriptedRequest
		for r := server.next(); r != nil; r = server.next() {
			pending = append(pending, r)
		}
		mostInFlight = max(mostInFlight, len(pending))
		for _, r := range pending {
			requests = append(requests, r.text)
			r.reply <- result{value: int64(-1)}
		}
	}
	slices.Sort(requests)
	return requests, mostInFlight
}

func TestAFullReleaserDropsTheOldestAndLimitsItsPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{}
		q := newQuorum([]dialer{server.dialer(1)})
		want := abandonOwners(q, 0, 1030)[6:]
		if got, inFlight := serveReleases(server, 2500*time.Millisecond); !slices.Equal(got, want) || inFlight != 8 {
			t.Errorf("%d in flight, %d in all: %q", inFlight, len(got), got)
		}
	})
}

func TestReleasesRestartAfterAnEmptyListButNotAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{}
		q := newQuorum([]dialer{server.dialer(1)})
		abandonOwners(q, 0, 1)
		time.Sleep(130 * time.Second)
		serveReleases(server, time.Millisecond)

		want := slices.Repeat(abandonOwners(q, 1, 2), 2)
		if got, _ := serveReleases(server, 1200*time.Millisecond); !slices.Equal(got, want) {
			t.Errorf("want %q, got %q", want, got)
		}
		(&Locks{session: &session{route: route{quorum: q}}}).Close()
		abandonOwners(q, 2, 3)
		if got, _ := serveReleases(server, 1200*time.Millisecond); len(got) > 0 {
			t.Errorf("after Close: %q", got)
		}
	})
}
