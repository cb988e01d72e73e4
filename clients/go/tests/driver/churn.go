package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"redislock"
)

const churnTTL = 30 * time.Second

var churnOptions = []redislock.Option{redislock.TTL(churnTTL), redislock.FailoverTimeout(20 * time.Second)}

// A caller is one goroutine that makes random lock calls for a "churn" request.
type caller struct {
	request
	long      *redislock.Lock
	lastToken int64
}

func (r request) churn(ctx context.Context) (rounds int, err error) {
	c := caller{request: r}
	if slices.Contains(r.Does, "extend") {
		if c.long, err = takeFree(ctx, r.Key+":long"); err != nil {
			return 0, err
		}
	}
	random := rand.New(rand.NewPCG(r.Seed, 0))
	for end := time.Now().Add(milliseconds(r.MS)); rounds == 0 || time.Now().Before(end); rounds++ {
		if err := c.act(ctx, r.Does[random.IntN(len(r.Does))]); err != nil {
			return rounds, err
		}
		time.Sleep(time.Duration(random.Int64N(int64(milliseconds(r.Pause)) + 1)))
	}
	if c.long != nil {
		err = c.long.Release(ctx)
	}
	return rounds, err
}

func (c *caller) act(ctx context.Context, action string) error {
	switch action {
	case "try":
		lock, ok, err := locks.TryAcquire(ctx, c.Busy, churnOptions...)
		if ok {
			return fmt.Errorf("%s was granted with the token %d", c.Busy, lock.Token())
		}
		return err
	case "take":
		lock, err := takeFree(ctx, c.Key)
		if err != nil {
			return err
		}
		if lock.Token() <= c.lastToken {
			return fmt.Errorf("the token %d follows %d", lock.Token(), c.lastToken)
		}
		c.lastToken = lock.Token()
		return lock.Release(ctx)
	case "extend":
		return c.long.Extend(ctx, churnTTL)
	}
	panic("unknown action " + action)
}

func takeFree(ctx context.Context, key string) (*redislock.Lock, error) {
	lock, ok, err := locks.TryAcquire(ctx, key, churnOptions...)
	if !ok && err == nil {
		err = fmt.Errorf("%s is free, but was busy", key)
	}
	return lock, err
}
