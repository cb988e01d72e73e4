package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
	"redislock/redislocktest"
)

// A modeHook records the arguments of each LOCK.ACQUIRE that follow the request id.
type modeHook struct {
	prefixHook
	modes *lines
}

func (h modeHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "lock.acquire" {
			fmt.Fprint(h.modes, cmd.Args()[6:])
		}
		return next(ctx, cmd)
	}
}

func TestOnlySeveralPermitsAreSentAndFollowTheLimit(t *testing.T) {
	server, modes := redislocktest.NewMemoryServer(), &lines{}
	server.AddHook(modeHook{modes: modes})
	locks := redislock.New(server)
	for _, permits := range []int{1, 3} {
		check(t, <-acquireAndRelease(t.Context(), locks, "k", redislock.Permits(permits), redislock.Limit(5)))
	}
	_, err := locks.AcquireAll(t.Context(), []string{"a", "b"}, redislock.Permits(3), redislock.Limit(5))
	wantError(t, err, errors.ErrUnsupported)
	modes.want(t, "[LIMIT 5]", "[LIMIT 5 PERMITS 3]")
}

func TestMemoryServesASmallRequestWhenTheLargeOneAheadExpires(t *testing.T) {
	inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
		began := time.Now()
		check(t, server.Do(t.Context(), "LOCK.ACQUIRE", "k", "holder", 60000, "REQID", "h", "LIMIT", 3).Err())
		check(t, server.Do(t.Context(), "LOCK.ACQUIRE", "k", "large", 60000, "REQID", "l", "LIMIT", 3, "PERMITS", 3, "QUEUE", 1000).Err())
		check(t, <-acquireAndRelease(t.Context(), locks, "k", redislock.Limit(3), redislock.Permits(2)))
		wantTime(t, began, time.Second, time.Second)
	})
}
