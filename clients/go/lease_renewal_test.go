package redislock

import (
	"context"
	"encoding"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A resendingClient simulates go-redis's automatic retries by serializing the first renewal as often as writes says.
// The second renewal succeeds, and later ones fail.
type resendingClient struct {
	scriptedServer
	writes   int
	renewals atomic.Int64
}

func (c *resendingClient) execute(_ context.Context, commands []command) []result {
	if renewal := commands[0]; renewal[0] == "LOCK.RENEW" {
		switch c.renewals.Add(1) {
		case 1:
			for range c.writes {
				if _, err := renewal[5].(encoding.BinaryMarshaler).MarshalBinary(); err != nil {
					return []result{{err: err}}
				}
			}
		case 2: // The second renewal is the test's extension to a longer TTL.
		default:
			return []result{{err: errorReply("ERR refused")}}
		}
	}
	return []result{{value: int64(1)}}
}

// If go-redis resent a renewal, the unanswered first copy may still reach the server and overwrite a later, longer
// lease.
func TestAResentRenewalCapsLaterLeases(t *testing.T) {
	checkResentRenewal(t, func(ctx context.Context, locks *Locks, ttl time.Duration) (*Lock, error) {
		lock, err := locks.Acquire(ctx, "k")
		if err != nil {
			return nil, err
		}
		return lock, lock.Extend(ctx, ttl)
	})
}

func TestAResentResumeCapsLaterLeases(t *testing.T) {
	checkResentRenewal(t, func(ctx context.Context, locks *Locks, ttl time.Duration) (*Lock, error) {
		return locks.Resume(ctx, formatHandle(term{holder: holder{key: "k", owner: "o", ttl: ttl}, token: 1}, false))
	})
}

// checkResentRenewal gets a lock from renewOnce, which renews it for a short TTL. It then extends the lock to a long
// TTL, and checks that the lease ends after the short TTL only if the first renewal was resent.
func checkResentRenewal(t *testing.T, renewOnce func(context.Context, *Locks, time.Duration) (*Lock, error)) {
	const short, long = 6 * time.Second, time.Minute
	for writes, want := range map[int]time.Duration{1: long, 2: short} {
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks := &Locks{session: newSession(&resendingClient{writes: writes}), calls: map[*call]struct{}{}}
				lock, err := renewOnce(t.Context(), locks, short)
				if err != nil {
					t.Fatal(err)
				}
				if err := lock.Extend(t.Context(), long); err != nil {
					t.Fatal(err)
				}
				extended := time.Now()
				<-lock.Context().Done()
				if held := time.Since(extended); held != want {
					t.Errorf("held for %v, want %v", held, want)
				}
			})
		})
	}
}
